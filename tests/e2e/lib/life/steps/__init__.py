"""The steps of a life. Importing a module registers its steps."""
from . import changes, clusters, copies, damage, fencing, moves, past, travel

__all__ = ["changes", "clusters", "copies", "damage", "fencing", "moves", "past", "travel"]
