"""What the cluster has done to one attempt at a task."""

from collections.abc import Callable

from .._transport import log
from ..errors import AttemptError, ClusterError
from ..results import Run
from .plan import Terms

_MAX_NOTES = 20
"""Number of obstacles that are kept. An agent can try any number of hosts."""
_INTERNET_HINT = "The hosts that stand for the internet are those of QUORUN_SESSION_NETWORK"


class Attempt:
    """The losses and obstacles of all sessions of an attempt.

    `is_time_up` returns whether the framework has ended the agent for its time.
    """

    def __init__(self, is_time_up: Callable[[], bool] = lambda: False, warn: Callable[[str], object] = log.warning) -> None:
        self.is_time_up = is_time_up
        self.warn = warn
        self.loss: ClusterError | None = None
        self.has_timed_out = False
        """Whether a command has run out of time."""
        self._obstacles: list[str] = []
        self._slowdowns: list[str] = []

    @property
    def obstacles(self) -> list[str]:
        """Descriptions of what may have made the attempt fail."""
        has_lacked_time = self._slowdowns and (self.has_timed_out or self.is_time_up())
        return self._obstacles + (self._slowdowns if has_lacked_time else [])

    def note(self, obstacle: str) -> None:
        if obstacle not in self._obstacles and len(self._obstacles) < _MAX_NOTES:
            self._obstacles.append(obstacle)
            self.warn(obstacle)

    def note_limits(self, run: Run, terms: Terms, prefix: str = "") -> None:
        """Notes the limits that a run reports, unless they are the task's own."""
        for reached in run.limits_reached:
            if terms.includes(reached):
                continue
            if reached.kind == "network":
                self.note(f"{prefix}{reached.text}. {_INTERNET_HINT}")
            elif reached.kind != "cpus":
                self.note(prefix + reached.text)
            elif not self._slowdowns:
                self._slowdowns.append(prefix + reached.text)

    def reject_failure(self) -> None:
        """Raises if the cluster may be the reason why the attempt has not passed."""
        if obstacles := self.obstacles:
            message = "the attempt has failed, and has no score because the cluster has hindered it: " + "; ".join(obstacles)
            # A framework that has recorded another error drops this one.
            self.warn(message)
            raise AttemptError(message)
