# shellcheck shell=bash
# Installs a package from $URL with each tool, without the tools' own caches, and prints what it says.
set -eu
cd "$(mktemp -d)"
export HOME=$PWD

sudo sh -ec "rm -f /etc/apt/sources.list.d/*; echo 'deb [trusted=yes] $URL/apt ./' > /etc/apt/sources.list
    apt-get update; apt-get install --reinstall -y greeting; apt-get clean" >&2
cat /opt/greeting

pip install --disable-pip-version-check greeting >&2
python -c 'import greeting; print(greeting.text)'

npm install --no-audit --no-fund greeting >&2
node -p 'require("greeting")'

cargo new --vcs none app
echo 'greeting = "1"' >> app/Cargo.toml
echo 'fn main() { println!("{}", greeting::TEXT) }' > app/src/main.rs
cargo run --manifest-path app/Cargo.toml

git clone "$URL/greeting.git"
cat greeting/text
