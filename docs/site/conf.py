"""Sphinx configuration. The source directory is the repository, so every page keeps its path and its relative links.

We use Sphinx because MkDocs 1.x is no longer maintained. CONTRIBUTING.md has the command that builds the site.
"""

import sys
from pathlib import Path

from storage.release import RELEASE

sys.path.append(str(Path(__file__).parent))

project = "qaexchange"
release = RELEASE
extensions = ["myst_parser", "sphinx.ext.autodoc", "command_reference", "navigation", "python_reference", "search"]

root_doc = "docs/README"
source_suffix = {".md": "markdown"}
exclude_patterns = [".*", "**/.*", "**/node_modules", "build", "chaos-*", "data", "dist", "tests/released"]
myst_heading_anchors = 6
smartquotes = False  # they would turn --option into a dash
highlight_language = "text"
# Pygments has no lexer for HAProxy, and examples that abbreviate with … are not valid JSON.
suppress_warnings = ["misc.highlighting_failure"]

default_role = "literal"  # docstrings quote code as Markdown does
add_module_names = False
autodoc_member_order = "bysource"
autodoc_mock_imports = ["vnpy"]  # the site builds without that extra
autodoc_preserve_defaults = True
toc_object_entries = False  # the theme would copy hundreds of entries for every page
python_maximum_signature_line_length = 100
python_use_unqualified_type_names = True

html_theme = "furo"
html_title = f"qaexchange {RELEASE}"
html_extra_path = ["root"]
html_copy_source = False
html_show_copyright = False
html_use_index = False
html_domain_indices = False
