"""The figures of speed, memory and failover in the README and the benchmarks.

`measure` runs the parts of `parts`, and `data` stores each result with the version, profile and machine that gave it.
`tables` turns the stored results into Markdown, which `pages` puts between the markers of the pages. Only `measure`
needs more than Python.
"""
