# Monthly updates, with one pull request for each kind. New versions wait a week, in which a harmful one is usually withdrawn.
# The libraries of sandbox/ are left out: users' programs depend on their versions.
version: 2
updates:
  - package-ecosystem: cargo
    directory: /
    schedule: { interval: monthly }
    cooldown: { default-days: 7 }
    allow:
      - dependency-type: all
    groups:
      crates: { update-types: [minor, patch] }
    ignore:
      # Cargo.toml says why these are pinned.
      - dependency-name: fastcdc
      - dependency-name: idna_adapter
      - dependency-name: inventory
      # An update needs a review of docs/internals/decisions/0001.
      - dependency-name: openraft*

  - package-ecosystem: npm
    directories: [/, /clients/typescript, /examples/practice-site, /node/console/web, /tests/console, /tests/lint, /tests/mcp, /tests/typescript]
    schedule: { interval: monthly }
    cooldown: { default-days: 7 }
    groups:
      npm: { update-types: [minor, patch] }

  - package-ecosystem: pip
    directories: [/clients/python/tests, /deploy/helm, /tests/lint, /tests/python]
    schedule: { interval: monthly }
    cooldown: { default-days: 7 }
    groups:
      pip: { patterns: ["*"] }

  - package-ecosystem: github-actions
    directories: [/, /.github/actions/*]
    schedule: { interval: monthly }
    cooldown: { default-days: 7 }
    groups:
      actions: { patterns: ["*"] }
