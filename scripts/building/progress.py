"""How much of a build is done, by what its modules cost in an earlier one."""

from building.plan import Step, modified

# The weight of a module that has none recorded.
UNKNOWN = 10
# Below this share, the speed so far says too little about the rest.
LEAST_SHARE = 0.05


class Progress:
    def __init__(self, steps: list[Step], weights: dict[str, int], start: float) -> None:
        self.weights = {step.stamp: weights.get(step.module, UNKNOWN) * step.share for step in steps if step.is_needed}
        self.start = start
        self.share = 0.0

    def describe(self, now: float) -> str:
        ended = {stamp: time for stamp in self.weights if (time := modified(stamp)) > self.start}
        total = sum(self.weights.values())
        done = sum(self.weights[stamp] for stamp in ended)
        if len(ended) == len(self.weights):
            return "finishing"
        if done <= total * LEAST_SHARE:
            return f"{done / (total or 1) * 100:2.0f} %"
        # A large module takes minutes, so the steps that are running are taken to advance at the speed so far.
        duration = (max(ended.values()) - self.start) * total / done
        self.share = min(max(self.share, (now - self.start) / duration), 0.99)
        minutes = max(round((1 - self.share) * duration / 60), 1)
        return f"{self.share * 100:2.0f} %, about {minutes} min left"
