"""A small resource to import into OpenViking, and functions that read it back."""

from harness.openviking_server import Api

GUIDE = "viking://resources/guide"
PAGES = {
    "birds/heron.md": "# Heron\n\nThe heron wades through the marsh and spears fish.\n",
    "birds/swift.md": "# Swift\n\nThe swift sleeps while flying above the clouds.\n",
    "fish/鯉.md": "# Carp\n\nThe carp grows old in muddy ponds.\n",
}


def files_below(api: Api, uri: str) -> dict[str, str]:
    """Maps the URI of each file to its content. Also checks that glob and tree agree."""
    found = api.call("POST", "search/glob", {"uri": uri, "pattern": "**/*.md"})["matches"]
    assert sorted(found) == sorted(node["uri"] for node in api.call("GET", "fs/tree", uri=uri) if not node["isDir"])
    return {file: api.call("GET", "content/read", uri=file) for file in found}


def file_with(files: dict[str, str], word: str) -> str:
    (uri,) = (uri for uri, text in files.items() if word in text)
    return uri
