# shellcheck shell=sh
# Repeats the function `ready` until it succeeds. The last line on stderr is the reason if it never does.
log=${TMPDIR:-/tmp}/.ready-$$ before=
echo 'waiting for the ready command' >&2
until ready > "$log" 2>&1; do
    now="which ends with the exit code $? and prints: $(tail -c 500 "$log" | tr '\n' ' ')"
    [ "$now" = "$before" ] || echo "waiting for the ready command, $now" >&2
    before=$now
    sleep 0.1
done
rm -f "$log"
