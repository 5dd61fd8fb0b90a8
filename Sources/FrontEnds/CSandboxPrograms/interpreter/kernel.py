"""Runs in each IPython kernel. Adds the data of charts and tables to results, and sets a cell's environment."""

import json
import os
import re
import sys
from typing import Any

from IPython import get_ipython  # type: ignore[import-not-found]
from IPython.core.formatters import BaseFormatter  # type: ignore[import-not-found]

Json = dict[str, Any]
MOST_VALUES = 100_000
shell = get_ipython()


def label(artist: Any, number: int) -> str:
    text = str(artist.get_label())
    return f"Group {number}" if text.startswith("_") else text


def scale(axis: Any) -> str:
    formatter = type(axis.get_major_formatter()).__module__
    return {"matplotlib.dates": "datetime", "matplotlib.category": "categorical"}.get(formatter, str(axis.get_scale()))


def values(axis: Any, numbers: Any) -> list[Any]:
    """What positions on an axis stand for."""
    if scale(axis) == "datetime":
        return [date.isoformat() for date in sys.modules["matplotlib.dates"].num2date(numbers)]
    if scale(axis) == "categorical":
        return list(axis.get_major_formatter().format_ticks(numbers))
    return [float(number) for number in numbers]


def boxes(axes: Any, side: int) -> list[Json]:
    """A box plot draws two whiskers, two caps and a median for each box, and then perhaps its mean and outliers."""
    axis, found = (axes.xaxis, axes.yaxis)[side], []
    names = dict(zip(axis.get_ticklocs(), (text.get_text() for text in axis.get_ticklabels())))
    lines = list(axes.lines)
    for start in range(len(lines) - 4):
        parts = [line.get_xydata() for line in lines[start : start + 5]]
        if any(len(part) != 2 for part in parts):
            continue
        position, *others = {*parts[0][:, side], *parts[1][:, side]}
        (first, least), (third, most), low, high, (median, _) = (part[:, 1 - side].tolist() for part in parts)
        if others or low != [least] * 2 or high != [most] * 2:
            continue
        dots = [line for line in lines[start + 5 : start + 7] if line.get_linestyle() == "None"]
        outliers = [v for line in dots[-1:] for v in line.get_xydata()[:, 1 - side].tolist() if not least <= v <= most]
        box = {"min": least, "first_quartile": first, "median": median, "third_quartile": third, "max": most}
        found.append({"label": names.get(position, f"{position:g}"), "outliers": outliers, **box})
    return found


def bars(axes: Any, groups: list[Any]) -> list[Json]:
    found = []
    for number, group in enumerate(groups):
        side = int(group.orientation == "horizontal")
        axis = (axes.xaxis, axes.yaxis)[side]
        ticks = dict(zip(axis.get_ticklocs(), axis.get_ticklabels()))
        for bar, value in zip(group, group.datavalues):
            middle = bar.get_center()[side]
            nearest = min((abs(tick - middle), tick) for tick in ticks)[1] if len(ticks) == len(group) else None
            name = f"{middle:g}" if nearest is None else ticks[nearest].get_text()
            found.append({"label": name, "value": float(value), "group": label(group, number)})
    return found


def elements(axes: Any) -> tuple[str, list[Json]]:
    if wedges := [patch for patch in axes.patches if type(patch).__name__ == "Wedge"]:
        return "pie", [{"label": w.get_label(), "angle": float(w.theta2 - w.theta1), "radius": w.r} for w in wedges]
    if groups := [group for group in axes.containers if type(group).__name__ == "BarContainer"]:
        return "bar", bars(axes, groups)
    if found := boxes(axes, 0) or boxes(axes, 1):
        return "box_and_whisker", found
    dots = [(one, one.get_offsets()) for one in axes.collections if type(one).__name__ == "PathCollection"]
    series = dots or [(line, line.get_xydata()) for line in axes.lines]
    if not 0 < sum(len(points) for _, points in series) <= MOST_VALUES:
        return "unknown", []
    for number, (one, points) in enumerate(series):
        pairs = zip(values(axes.xaxis, points[:, 0]), values(axes.yaxis, points[:, 1]))
        found.append({"label": label(one, number), "points": list(pairs)})
    return "scatter" if dots else "line", found


def chart(axes: Any) -> Json:
    kind, found = elements(axes)
    result: Json = {"type": kind, "title": axes.get_title() or None, "elements": found}
    for name, axis in (("x", axes.xaxis), ("y", axes.yaxis)):
        unit = re.search(r"[(\[](.+)[)\]]$", axis.get_label_text())
        result[f"{name}_label"] = axis.get_label_text() or None
        result[f"{name}_unit"] = unit and unit[1]
        result[f"{name}_scale"] = scale(axis)
        result[f"{name}_ticks"] = values(axis, axis.get_ticklocs())
        result[f"{name}_tick_labels"] = [text.get_text() for text in axis.get_ticklabels()]
    return result


def figure(value: Any) -> Json:
    charts = [chart(axes) for axes in value.axes]
    return charts[0] if len(charts) == 1 else {"type": "superchart", "title": value.get_suptitle(), "elements": charts}


def table(value: Any) -> "Json | None":
    return {str(name): column.tolist() for name, column in value.items()} if value.size <= MOST_VALUES else None


class DataFormatter(BaseFormatter):  # type: ignore[misc]
    """Matches types by name: importing matplotlib takes seconds, and resets the formatters that are keyed by type."""

    def __init__(self, package: str, name: str, describe: Any) -> None:
        super().__init__()
        self.kind, self.describe = (package, name), describe

    def __call__(self, value: object) -> Any:
        if (type(value).__module__.partition(".")[0], type(value).__name__) != self.kind:
            return None
        try:
            # JSON has no NaN and no dates.
            return json.loads(json.dumps(self.describe(value), default=str), parse_constant=lambda _: None)
        except (AttributeError, OverflowError, TypeError, ValueError):
            # The result still has its picture or text.
            return None


def set_cell_variables(variables: dict[str, str]) -> None:
    before = {name: os.environ[name] for name in variables if name in os.environ}

    def restore(_: object) -> None:
        shell.events.unregister("post_run_cell", restore)
        for name in variables:
            os.environ.pop(name, None)
        os.environ.update(before)

    shell.events.register("post_run_cell", restore)
    os.environ.update(variables)


shell.set_cell_variables = set_cell_variables
formatters = shell.display_formatter.formatters
formatters["application/vnd.covey.chart+json"] = DataFormatter("matplotlib", "Figure", figure)
formatters["application/vnd.covey.data+json"] = DataFormatter("pandas", "DataFrame", table)
# Clients expect a string without quotes.
formatters["text/plain"].for_type(str, lambda text, out, _: out.text(text if len(out.stack) == 1 else repr(text)))
