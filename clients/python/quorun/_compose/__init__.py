"""Compose files as plans for sessions. `files` reads them, `schema` validates them, and `plan` translates them.

Nothing here calls the cluster.
"""
