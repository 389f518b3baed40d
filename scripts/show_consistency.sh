#!/usr/bin/env bash
# Usage: scripts/show_consistency.sh PROGRAM
#
# Part of ./run: shows that a process which has cached a file sees another process's write at once.
# Uses a temporary SQLite database, because ./run must not change the user's tree.
set -euo pipefail
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
export XDG_STATE_HOME=$scratch
ragfs=("$1" --root "sqlite://$scratch/tree.db" --content-revalidate-ms 60000)

# Reads the note in process A, and prints whether that was a cache hit.
read_note() {
  local text stats from='the storage'
  printf 'cat /note.md\ncache stats --json\n' >&"${reader[1]}"
  read -r -t 60 text <&"${reader[0]}"
  read -r -t 60 stats <&"${reader[0]}"
  if [[ $stats =~ \"file_hit\":([0-9]+) ]] && ((BASH_REMATCH[1] > hits)); then
    hits=${BASH_REMATCH[1]}
    from='its cache'
  fi
  echo "  process A reads  \"$text\" from $from"
}

write_note() {
  "${ragfs[@]}" write /note.md "$1"$'\n'
  echo "  process B writes \"$1\""
}

echo 'two processes on one temporary database, with content_revalidate_ms 60000: a cached file is never stale'
hits=0
write_note 'The deadline is Monday.'
coproc reader { exec "${ragfs[@]}" shell; }
read_note
read_note
write_note 'The deadline is Friday.'
read_note
read_note
echo exit >&"${reader[1]}"
wait
echo
