"""Chooses the part of a long list of cases that the release gate has time for."""

import os
import random
from collections.abc import Iterable


def sample[Case](cases: Iterable[Case], parts: int) -> list[Case]:
    """All cases, but in the gate only the part that `WEIR_SEED` selects. No part is empty, and consecutive seeds cover all."""
    listed = list(cases)
    if os.environ.get("WEIR_DEPTH") != "gate" or not listed:
        return listed
    parts = min(parts, len(listed))
    # Lists of combinations are periodic, so without shuffling a part could have only one value of a dimension.
    shuffled = random.Random(0).sample(range(len(listed)), len(listed))
    chosen = sorted(shuffled[int(os.environ.get("WEIR_SEED") or 1) % parts :: parts])
    print(f"the gate tries {len(chosen)} of {len(listed)} cases", flush=True)
    return [listed[index] for index in chosen]
