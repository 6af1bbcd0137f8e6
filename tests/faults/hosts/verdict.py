"""Judge a row by the results of its client and the runs that its workers have recorded."""

from dataclasses import dataclass, field


@dataclass
class Effect:
    """What a row has done and measured."""

    cut_off: list = field(default_factory=list)
    """The workers that were cut off or killed, once for each time."""
    noticed_s: float | None = None
    back_s: float | None = None
    loses_balancer: bool = False
    calls_cut_off: int = 0
    """The most calls that were open on machines while those were lost."""
    note: str = ""


@dataclass
class Verdict:
    lost: list
    uncertain: list
    """Requests with ``once`` that ended with an error that says that they may have run."""
    repeated: int
    repeated_once: int

    def problems(self, cut_off, loses_balancer=False):
        """Return the broken promises. Each worker that was cut off excuses one request."""
        excused = "connection_lost" if loses_balancer else None
        affected = self.repeated + sum(one["reason"] != excused for one in self.uncertain)
        found = [f"lost: {one}" for one in self.lost[:3]]
        if self.repeated_once:
            found.append(f"{self.repeated_once} runs repeated a request with once")
        if affected > cut_off:
            found.append(f"{affected} ran twice or are uncertain, with {cut_off} workers cut off")
        return found


def judge(results, runs):
    """Return the verdict. ``runs`` counts the runs of each request by its number."""
    verdict = Verdict([], [], 0, 0)
    for one in results:
        repeats = max(0, runs[one["number"]] - 1)
        if one["once"]:
            verdict.repeated_once += repeats
        else:
            verdict.repeated += repeats
        if not one["worker"] or not runs[one["number"]]:
            is_uncertain = one["once"] and one["may_have_run"] and one["reason"] != "deadline"
            (verdict.uncertain if is_uncertain else verdict.lost).append(one)
    return verdict
