# The changelog's upgrade steps, applied to the guides of the last release that use what this version breaks on purpose.
# tests/scripts/released_guides.sh reads this list. Empty it when LAST_RELEASE changes.
#
#     upgrade GUIDE 'the step, quoted from CHANGELOG.md' 'the same step as a script for sed -E'
#
# For example: upgrade run-code 'Send `problem` instead' 's/"test_set"/"problem"/'
#
# The tests fail if the changelog lacks the quote, or if the script changes nothing.
