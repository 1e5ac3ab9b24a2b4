name: node
description: Selects the version of Node.js that the packages require
runs:
  using: composite
  steps:
    - uses: actions/setup-node@820762786026740c76f36085b0efc47a31fe5020 # v7.0.0
      with:
        node-version: 26
        # Jobs whose files are published use no cache.
        package-manager-cache: false
