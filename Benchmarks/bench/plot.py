"""Draws the times of a run as an SVG bar chart."""

from .figures import Figure, show

ROWS = {
    "run-cold": "run --cold, to first output",
    "run-template": "run, to first output",
    "start-fork": "fork",
    "start-pool": "run --pool",
    "exec": "exec",
}
WIDTH, LEFT, LONGEST, TOP, STEP = 760, 200, 440, 44, 32


def plot(figures: list[Figure]) -> str:
    """A bar for each p50, with a line to the p90. Rows that were not measured are left out."""
    times = {figure.name: figure.median for figure in figures}
    rows = [(label, times[f"{name}-p50"], times[f"{name}-p90"]) for name, label in ROWS.items() if f"{name}-p50" in times]
    scale = LONGEST / max((p90 for _, _, p90 in rows), default=1)
    height = TOP + STEP * len(rows)
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}" font-family="sans-serif" font-size="14">',
        '<rect width="100%" height="100%" fill="white"/>',
        f'<text x="{LEFT}" y="24" font-weight="bold">Milliseconds: p50 (bar) and p90 (line)</text>',
    ]
    for number, (label, p50, p90) in enumerate(rows):
        y, end = TOP + STEP * number, LEFT + p90 * scale
        parts += [
            f'<text x="{LEFT - 10}" y="{y + 15}" text-anchor="end">{label}</text>',
            f'<rect x="{LEFT}" y="{y}" width="{p50 * scale:.1f}" height="20" fill="#3b6ea5"/>',
            f'<path d="M{LEFT + p50 * scale:.1f} {y + 10}H{end:.1f}m0 -6v12" stroke="black" fill="none"/>',
            f'<text x="{end + 8:.1f}" y="{y + 15}">{show(p50)}, {show(p90)}</text>',
        ]
    return "\n".join([*parts, "</svg>\n"])
