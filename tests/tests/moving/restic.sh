#!/bin/sh
# Wraps restic, from the first folder in PATH. A file in that folder affects the next call with its verb:
#   hold-VERB  the call renames the file to held-VERB, and waits until that file is gone.
#   slow-VERB  the call uploads 1 KiB/s.
#   fail-VERB  the call works, but ends like an incomplete backup, with the file's text as its errors.
# The file pid-VERB has a held or slow call's process id.
folder=${0%/*}
PATH=${PATH#*:}
for verb; do
    case $verb in -*) ;; *) break ;; esac
done
if mv "$folder/hold-$verb" "$folder/held-$verb" 2>/dev/null; then
    echo $$ >"$folder/pid-$verb"
    while [ -e "$folder/held-$verb" ]; do sleep 0.05; done
elif rm "$folder/slow-$verb" 2>/dev/null; then
    echo $$ >"$folder/pid-$verb"
    set -- --limit-upload=1 "$@"
elif mv "$folder/fail-$verb" "$folder/failed-$verb" 2>/dev/null; then
    restic "$@" || exit
    cat "$folder/failed-$verb" >&2
    exit 3
fi
exec restic "$@"
