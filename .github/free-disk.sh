#!/usr/bin/env bash
# Removes large tools that Quorun does not use from a runner of GitHub. The images and the builds exceed the 14 GB that it promises.
set -euo pipefail
if [[ ${RUNNER_ENVIRONMENT-} != github-hosted ]]; then
    echo "this is not a disposable runner of GitHub, so nothing is removed"
    exit
fi
sudo rm -rf /opt/hostedtoolcache /usr/lib/jvm /usr/local/{.ghcup,julia*,lib/android} /usr/share/{dotnet,swift}
df -h /
