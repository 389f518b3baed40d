"""MkDocs hook: replaces each link to a file outside docs/ with that file's path, because the site lacks the file."""

import posixpath
import re

CODE_OR_LINK = re.compile(r"^ *```.*?^ *```|!?\[(?P<text>[^\[\]]*)\]\((?P<target>\.\./[^)#\s]*)[^)\s]*\)", re.M | re.S)


def on_page_markdown(markdown: str, page, **_) -> str:
    def replace(match: re.Match) -> str:
        if not match["target"]:
            return match[0]
        path = posixpath.normpath(posixpath.join("docs", posixpath.dirname(page.file.src_uri), match["target"]))
        if path.startswith("docs/"):
            return match[0]
        if match["text"].strip("`/") == path:
            return f"`{path}` in the source tree"
        return f"{match['text']} (`{path}` in the source tree)"

    return CODE_OR_LINK.sub(replace, markdown)
