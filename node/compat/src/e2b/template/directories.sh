# shellcheck shell=sh
# Ends a template as E2B does. Files of /usr/local keep their modes, because a change would copy each of them.
set -e
mkdir -p /home/user /code /usr/local
find /home/user ! -user user -exec chown -h "user:$(id -g user)" {} +
find /usr/local -type d ! -perm 777 -exec chmod 777 {} +
chmod -R 777 /code
