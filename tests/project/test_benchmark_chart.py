"""The README's chart shows every figure to scale."""

from __future__ import annotations

import json
from xml.etree import ElementTree as ET

import pytest

from tools.benchmark_chart import ROWS, SECTIONS, main


def draw(folder, **figures):
    for name in SECTIONS:
        (folder / f"{name}.json").write_text(json.dumps({row.key: 1 for row in ROWS} | figures))
    main([str(folder), "--output", str(folder / "chart.svg")])
    bars = [each for each in ET.parse(folder / "chart.svg").iter() if each.get("class") in ("win", "loss")]
    return {row.key: (bar.get("class"), float(bar.get("width"))) for row, bar in zip(ROWS, bars, strict=True)}


def test_wins_and_losses_share_a_log_scale(tmp_path):
    bars = draw(tmp_path, synced_16=10, ping_pong_vs_erlang=0.01, bytes_after_restart=10)
    style, decade = bars["synced_16"]
    assert style == "win"
    assert bars["ping_pong_vs_erlang"] == ("loss", 2 * decade)
    assert bars["bytes_after_restart"] == ("loss", decade)


def test_skipped_figure_is_an_error(tmp_path, capsys):
    with pytest.raises(SystemExit):
        draw(tmp_path, ping_pong_vs_erlang=None)
    assert "savina.json: ping_pong_vs_erlang must be a positive number" in capsys.readouterr().err
    assert not (tmp_path / "chart.svg").exists()
