"""The chart of the performance page shows the figures of its tables, to scale."""

from xml.etree import ElementTree as ET

import pytest

from tools.benchmark_chart import DASH, ROWS, SOURCE, TARGET, read_figures, render


@pytest.mark.consistency
def test_the_chart_is_drawn_from_the_tables():
    figures = read_figures(SOURCE.read_text("utf-8"))
    assert TARGET.read_text("utf-8") == render(figures), "Run `python -m tools.benchmark_chart`."


def test_wins_and_losses_share_a_log_scale():
    figures = dict.fromkeys(ROWS, "1") | dict(zip(ROWS, ["10", "0.01", f"0.01{DASH}1"], strict=False))
    elements = ET.fromstring(render(figures)).iter()
    bars = [(each.get("class"), float(each.get("width"))) for each in elements if each.get("class") in ("win", "loss")]
    decade = bars[0][1]
    assert bars[:3] == [("win", decade), ("loss", 2 * decade), ("loss", decade)]


def test_a_missing_figure_is_an_error():
    with pytest.raises(ValueError, match="'Ping-pong, `def` handlers' needs a ratio in the column 'Erlang'"):
        read_figures(SOURCE.read_text("utf-8").replace("| Ping-pong,", "| Other,"))
