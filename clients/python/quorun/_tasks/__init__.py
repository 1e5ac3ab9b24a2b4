"""The sessions in which benchmarks run their tasks in place of containers. The adapters share all of it.

A task has one `ServicePlan` for each container. `Group` builds their environments, creates a session for
each, links them and starts them in order. An `Attempt` collects what the cluster does to any of them, so
that none of it becomes a score:

- A *loss*, such as of a server with its node, ends the attempt at once.
- An *obstacle*, such as a refused host, lets it go on. A pass then counts, and a failure is an error.
"""
