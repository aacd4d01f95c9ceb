"""The verdicts of a run. A claim counts as not checked until its check has run."""

import logging
from collections.abc import Callable, Iterable, Sequence

from soak.checks import NotChecked

PASSED, FAILED, NOT_CHECKED = "passed", "FAILED", "not checked"
log = logging.getLogger(__name__)


def table(header: Sequence[str], rows: Iterable[Sequence[object]]) -> str:
    lines = [header, ["---"] * len(header), *rows]
    return "".join(f"| {' | '.join(' '.join(str(cell).split()) for cell in line)} |\n" for line in lines)


class Report:
    def __init__(self, required: Sequence[str], optional: Sequence[str] = ()) -> None:
        """A run can pass without a verdict on the optional claims."""
        self._optional = optional
        self.verdicts = dict.fromkeys([*required, *optional], (NOT_CHECKED, "the run ended before this check"))

    def check(self, claim: str, check: Callable[[], str]) -> bool:
        try:
            self.verdicts[claim] = PASSED, check()
        except NotChecked as reason:
            self.verdicts[claim] = NOT_CHECKED, str(reason)
        except Exception as error:
            log.exception("%s", claim)
            self.verdicts[claim] = FAILED, str(error) or repr(error)
        log.info("%s: %s", claim, self.verdicts[claim][0])
        return self.verdicts[claim][0] == PASSED

    @property
    def passed(self) -> bool:
        return all(it == PASSED or (it == NOT_CHECKED and claim in self._optional) for claim, (it, _) in self.verdicts.items())

    def __str__(self) -> str:
        return table(["Claim", "Verdict", "Evidence"], [(claim, *verdict) for claim, verdict in self.verdicts.items()])
