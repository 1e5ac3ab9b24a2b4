from __future__ import annotations
import json
from dataclasses import asdict, dataclass, field
from enum import Enum, auto
from typing import Generic, Protocol, TypeVar, get_type_hints
T = TypeVar("T")
class Color(Enum):
    RED = auto()
    GREEN = auto()
@dataclass(order=True, frozen=True)
class Item:
    name: str
    price: float = 1.5
    tags: list[str] = field(default_factory=list)
class Stack(Generic[T]):
    def __init__(self) -> None:
        self.items: list[T] = []
class Shape(Protocol):
    def area(self) -> float: ...
print(Item("a"), json.dumps(asdict(Item("b", 2.0, ["x"])), indent=2), list(Color), get_type_hints(Item), Stack[int])
