"""MkDocs hooks that let the same Markdown work in the repository and on the site.

A file outside docs/ that a page links to is published under repository/, and so are the files that it links to in turn.
The reference of custom resources becomes a page for each kind, and search lists remedies first.
"""

import json
import os
import posixpath
import re
import textwrap
from collections.abc import Callable
from pathlib import Path

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.plugins import event_priority
from mkdocs.structure.files import File, Files, InclusionLevel
from mkdocs.structure.pages import Page

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent
DOCS = ROOT / "docs"
OUTSIDE = "repository"
IMAGES = {".png", ".svg"}
# Code blocks and spans come first, so that what looks like a link inside them is skipped.
LINK = re.compile(r"^ *```.*?^ *```$|`[^`\n]*`|(?<!\\)\]\((?P<path>[^)#:\s]+)(?=[#)])", re.MULTILINE | re.DOTALL)
NUMBERED_ITEM = re.compile(r"^(?P<first>\d\. .*\n)(?P<rest>(?:   .*\n|\n)+)", re.MULTILINE)
TABLE_ROW = re.compile(r"^\|.*", re.MULTILINE)
CODE_SPAN = re.compile(r"`[^`]*`")
CRDS = "reference/crds.md"
CHANGELOG = f"{OUTSIDE}/CHANGELOG.md"
# Search lists the runbooks first, and the internals, the changelog and the generated reference last.
RUNBOOK_BOOST = 1.5
BACKGROUND_BOOST = 0.3
ALERT = re.compile(r"Weir(?:[A-Z][a-z]+)+")
# Other words by which readers look for a heading.
SYNONYMS = {"Rolling back": "rollback, downgrade"}


def site_path(file: Path) -> str:
    """The path of a file or directory of the repository among the site's sources."""
    if file.is_relative_to(DOCS):
        return file.relative_to(DOCS).as_posix()
    path = f"{OUTSIDE}/{file.relative_to(ROOT).as_posix()}"
    return path if file.suffix in {".md", *IMAGES} else f"{path}.md"


def relink(markdown: str, source: Path, on_target: Callable[[Path], None] = lambda _: None) -> str:
    """Rewrites the relative links of `source` for the site. Broken ones stay as they are, for MkDocs to report."""

    def replace(match: re.Match[str]) -> str:
        if not match["path"]:
            return match[0]
        target = (source.parent / match["path"]).resolve()
        if (target / "README.md").is_file():
            target /= "README.md"
        if not target.exists() or not target.is_relative_to(ROOT):
            return match[0]
        on_target(target)
        return "](" + posixpath.relpath(site_path(target), posixpath.dirname(site_path(source)) or ".")

    return LINK.sub(replace, markdown)


def widen_item(item: re.Match[str]) -> str:
    """Python-Markdown needs four spaces inside a list item, and a blank line after one that has several blocks."""
    return item["first"] + textwrap.indent(item["rest"], " ") + ("\n" if "\n\n" in item[0] else "")


def from_github(markdown: str) -> str:
    """Adapts numbered lists, and pipes in a table's code spans, which GitHub needs escaped and Python-Markdown does not."""
    markdown = NUMBERED_ITEM.sub(widen_item, markdown)
    return TABLE_ROW.sub(lambda row: CODE_SPAN.sub(lambda code: code[0].replace("\\|", "|"), row[0]), markdown)


def outside_content(file: Path, on_target: Callable[[Path], None]) -> str | bytes:
    """Markdown and images are published as they are, other files as a code block, and directories as a list of names."""
    if file.suffix in IMAGES:
        return file.read_bytes()
    if file.suffix == ".md":
        return from_github(relink(file.read_text(), file, on_target))
    text = "\n".join(sorted(entry.name for entry in file.iterdir())) if file.is_dir() else file.read_text()
    return f"# {file.relative_to(ROOT)}\n\n````{file.suffix.removeprefix('.')}\n{text.rstrip()}\n````\n"


def split_crds(files: Files, config: MkDocsConfig) -> None:
    """Moves each kind to a page of its own. Its row in the table of kinds takes over its anchor, so links to it stay valid."""
    page = files.src_uris[CRDS]
    overview, *sections = page.content_string.split("\n## ")
    notice = overview.partition("\n")[0]
    for section in sections:
        kind = section.partition("\n")[0]
        anchor = kind.lower()
        name = f"crds/{anchor}.md"
        overview = overview.replace(f"[{kind}](#{anchor})", f'<a id="{anchor}"></a>[{kind}]({name})')
        content = f"{notice}\n\n# " + section.replace("\n##", "\n#")
        files.append(File.generated(config, f"reference/{name}", content=content, inclusion=InclusionLevel.NOT_IN_NAV))
    page.content_string = overview


def search_title(title: str) -> str:
    """Adds an alert's name in separate words. A separator for all case changes would keep "jetstream" from finding "JetStream"."""
    if ALERT.fullmatch(title):
        words = re.findall(r"[A-Z][a-z]+", title.removeprefix("Weir"))
        return f"{title} ({' '.join(words).lower()})"
    return f"{title} ({SYNONYMS[title]})" if title in SYNONYMS else title


def on_files(files: Files, config: MkDocsConfig) -> Files:
    split_crds(files, config)
    pending: list[Path] = []
    for page in files.documentation_pages():
        relink(page.content_string, DOCS / page.src_uri, pending.append)
    while pending:
        target = pending.pop()
        if not target.is_relative_to(DOCS) and site_path(target) not in files.src_uris:
            content = outside_content(target, pending.append)
            files.append(File.generated(config, site_path(target), content=content, inclusion=InclusionLevel.NOT_IN_NAV))
    files.append(File.generated(config, "assets/style.css", abs_src_path=str(HERE / "style.css")))
    files.append(File.generated(config, "assets/mermaid.min.js", abs_src_path=os.environ["MERMAID_SCRIPT"]))
    return files


def on_page_markdown(markdown: str, page: Page, config: MkDocsConfig, files: Files) -> str:
    path = page.file.src_uri
    if path.startswith(f"{OUTSIDE}/"):
        page.meta["search"] = {"boost": BACKGROUND_BOOST} if path == CHANGELOG else {"exclude": True}
        return markdown
    if path.startswith("on-call/"):
        page.meta["search"] = {"boost": RUNBOOK_BOOST}
    elif path.startswith("internals/") or markdown.startswith("<!-- Generated from "):
        page.meta["search"] = {"boost": BACKGROUND_BOOST}
    return from_github(relink(markdown, DOCS / path))


def on_post_page(output: str, page: Page, config: MkDocsConfig) -> str:
    """Loads Mermaid on the pages that have a diagram. Without it, the theme would fetch a copy from the Internet."""
    if 'class="mermaid"' not in output:
        return output
    script = posixpath.relpath("assets/mermaid.min.js", page.url or ".")
    return output.replace("</head>", f'<script src="{script}"></script></head>', 1)


@event_priority(-50)  # After the search plugin has written its index.
def on_post_build(config: MkDocsConfig) -> None:
    file = Path(config.site_dir) / "search/search_index.json"
    index = json.loads(file.read_text())
    for section in index["docs"]:
        section["title"] = search_title(section["title"])
    file.write_text(json.dumps(index))
