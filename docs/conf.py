"""Sphinx configuration for `make docs`."""

import sys
from importlib.metadata import version as version_of
from pathlib import Path

sys.path[:0] = [str(Path(__file__).parent), str(Path(__file__).parents[1])]  # for `_reference` and `tools`

project = "Tenure"
copyright = "The Tenure authors"
version = release = version_of("tenure")

extensions = ["myst_parser", "sphinx.ext.autodoc", "_reference"]
exclude_patterns = ["_*"]

html_theme = "furo"
html_title = f"Tenure {version}"
html_static_path = ["_static"]
html_css_files = ["tenure.css"]
html_copy_source = False
html_show_sphinx = False
pygments_style = "tango"
pygments_dark_style = "github-dark"

myst_enable_extensions = ["colon_fence"]
myst_heading_anchors = 3

default_role = "code-or-name"  # single backticks in docstrings
add_module_names = False
toc_object_entries = False  # keeps the sidebar, which every page repeats, small
autodoc_member_order = "bysource"
autodoc_class_signature = "mixed"
python_maximum_signature_line_length = 110
