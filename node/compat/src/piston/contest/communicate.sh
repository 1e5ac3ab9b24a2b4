#!/bin/bash
# Runs a communication task of CMS: a manager talks to copies of the solution through named pipes.
# Arguments: COPIES fifo_io|std_io MEMORY_KB [ARGUMENT OF THE MANAGER]...
set -e
copies=$1 io=$2
ulimit -v "$3"
shift 3
cat > input.txt
pipes=()
for ((n = 0; n < copies; n++)); do
    mkfifo "from$n" "to$n"
    pipes+=("from$n" "to$n")
    number=()
    if ((copies > 1)); then number=("$n"); fi
    # Only the manager may print, because stdout is the score.
    if [[ $io == fifo_io ]]; then
        ./main "to$n" "from$n" "${number[@]}" < /dev/null &> /dev/null &
    else
        ./main "${number[@]}" < "to$n" > "from$n" 2> /dev/null &
    fi
done
exec graders/manager "${pipes[@]}" "$@" < input.txt
