"""The release of RAGFS. The build replaces the placeholder."""

VERSION = "@PROJECT_VERSION@"
