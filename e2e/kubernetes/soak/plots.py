"""The use of each resource over time, with the disruptions shaded."""

from collections.abc import Mapping, Sequence
from pathlib import Path

from matplotlib.figure import Figure

from soak.checks import Disruption, Series


def plot(file: Path, resources: Mapping[str, Mapping[str, Series]], disruptions: Sequence[Disruption], start: float, end: float) -> None:
    def minute(time: float) -> float:
        return (min(time, end) - start) / 60

    figure = Figure(figsize=(14, 3 * len(resources)), layout="constrained")
    figure.subplots(len(resources), sharex=True)
    for axes, (resource, lines) in zip(figure.axes, resources.items(), strict=True):
        for name, series in sorted(lines.items()):
            shown = [(time, value) for time, value in series if time <= end]
            axes.plot([minute(time) for time, _ in shown], [value for _, value in shown], label=name, linewidth=1)
        for disruption in disruptions:
            axes.axvspan(minute(disruption.start), minute(disruption.end), color="grey", alpha=0.15, linewidth=0)
        axes.set_ylabel(resource)
        axes.set_ylim(bottom=0)
        axes.legend(loc="upper left", bbox_to_anchor=(1, 1), fontsize="small")
    names = figure.axes[0].secondary_xaxis("top")
    names.set_xticks([minute(it.start) for it in disruptions], [it.name for it in disruptions], rotation=90, fontsize="small")
    figure.axes[-1].set_xlabel("Minutes")
    figure.savefig(file)
