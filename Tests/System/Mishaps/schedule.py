"""The mishaps that a seed draws, and when they begin and end."""

from kinds import KINDS, STALLS, LongRest, NewAddresses, Rollback

# Seconds. A long mishap outlasts the ten in which `status` has to notice it.
LONG = (15, 16)
SHORT = (0.5, 4)
STALL = (0.5, 8)
# A second one of these would use up the authority's ten years, addresses or the saved disk.
ONCE = (LongRest, NewAddresses, Rollback)
# A disk from before new addresses has the old ones. That takes `cluster renumber` again, as the node says.
NEEDS_COMMAND = {NewAddresses, Rollback}


def first_kind(seed):
    """Consecutive seeds try each kind alone."""
    return KINDS[seed % len(KINDS)]


def draw(seed, random, layout):
    """Three episodes: one mishap alone, several that overlap, and a stall. Each is a list of (begin, end, mishap)."""
    alone = first_kind(seed)(random, layout)
    used = {type(alone)}
    together = []
    wanted = random.randint(2, 3)
    for _ in range(100):
        kind = random.choice(KINDS)
        is_first = not together
        if kind.least_hosts > len(layout.hosts) or kind.needs_calm and not is_first or kind in ONCE and kind in used:
            continue
        if {kind, *used} >= NEEDS_COMMAND:
            continue
        mishap = kind(random, layout)
        if any(mishap.claims & other.claims for _, _, other in together):
            continue
        begin = 0 if is_first else random.uniform(0.1, 3)
        length = random.uniform(*(LONG if is_first or random.random() < 0.75 else SHORT))
        together.append((begin, begin + length, mishap))
        used.add(kind)
        if len(together) == wanted:
            break
    first = [(0, random.uniform(*LONG), alone)]
    stalls = [kind for kind in STALLS if kind.least_hosts <= len(layout.hosts)]
    return [first, together, [(0, random.uniform(*STALL), stalls[seed % len(stalls)](random, layout))]]
