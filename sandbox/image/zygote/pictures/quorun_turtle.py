"""Runs Python's own `turtle` without a display. The drawing is written to turtle.svg when the program ends.

This module stands in for the parts of `tkinter` that `turtle` uses. There are no events, timers, dialogs or images.
"""

import atexit
import contextlib
import html
import importlib.machinery
import itertools
import os
import re
import sys
from typing import Any

ROUND = "round"
ANCHORS = {"sw": "start", "s": "middle", "se": "end"}


class TclError(Exception):
    pass


class Widget:
    """Accepts every call, and does nothing."""

    def __init__(self, *arguments: Any, **options: Any) -> None:
        pass

    def __getattr__(self, name: str) -> Any:
        if name.startswith("__"):
            raise AttributeError(name)
        return lambda *arguments, **options: None


Frame = Tk = PhotoImage = Widget
simpledialog = Widget()


def svg_color(color: str) -> str:
    """Translates a colour of Tk. Its numbered shades become the colour itself."""
    return html.escape(color if color.startswith("#") else re.sub(r"[\s\d]", "", color).lower()) or "none"


class Canvas(Widget):
    """The items of a drawing, from the lowest to the highest. It is also its own window."""

    def __init__(self) -> None:
        self.items: dict[int, dict[str, Any]] = {}
        self.numbers = itertools.count(1)
        self.options: dict[str, Any] = {"width": 400, "height": 300, "bg": "white"}
        self.tk = Widget()
        atexit.register(self.save, os.path.abspath("turtle.svg"))

    def _getcanvas(self) -> "Canvas":
        return self

    winfo_toplevel = _getcanvas

    def win_width(self) -> int:
        return 1600

    def win_height(self) -> int:
        return 900

    def set_geometry(self, width: float, height: float, *position: float) -> None:
        self.config(width=int(width), height=int(height))

    def winfo_width(self) -> int:
        return int(self.options["width"])

    def winfo_height(self) -> int:
        return int(self.options["height"])

    def config(self, **options: Any) -> None:
        self.options.update(options)

    def cget(self, name: str) -> Any:
        return self.options[name]

    def create(self, kind: str, points: Any, options: dict[str, Any]) -> int:
        number = next(self.numbers)
        self.items[number] = {"kind": kind, "points": points, "fill": "", "width": 1, **options}
        return number

    def create_line(self, *points: float, **options: Any) -> int:
        return self.create("line", points, options)

    def create_polygon(self, points: Any, **options: Any) -> int:
        return self.create("polygon", points, options)

    def create_text(self, *points: float, **options: Any) -> int:
        return self.create("text", points, options)

    def create_image(self, *points: float, **options: Any) -> int:
        return self.create("image", points, options)

    def coords(self, number: int, *points: Any) -> list[float]:
        if points:
            self.itemconfig(number, points=points[0] if len(points) == 1 else points)
        return list(self.items.get(number, {}).get("points", ()))

    def itemconfig(self, number: int, **options: Any) -> None:
        self.items.get(number, {}).update(options)

    itemconfigure = itemconfig

    def bbox(self, number: int) -> tuple[float, ...]:
        item = self.items[number]
        x, y = item["points"]
        return x, y, x + 0.75 * font_size(item) * len(item["text"]), y

    def tag_raise(self, number: int) -> None:
        if number in self.items:
            self.items[number] = self.items.pop(number)

    def delete(self, number: Any) -> None:
        if number == "all":
            self.items.clear()
        self.items.pop(number, None)

    def find_all(self) -> list[int]:
        return list(self.items)

    def type(self, number: int) -> Any:
        return self.items.get(number, {}).get("kind")

    def save(self, path: str) -> None:
        width, height = self.winfo_width(), self.winfo_height()
        left, top, right, bottom = self.options.get("scrollregion", (0, 0, 0, 0))
        x, y = (left + right - width) / 2, (top + bottom - height) / 2
        size = f'width="{width}" height="{height}"'
        with contextlib.suppress(OSError), open(path, "w", encoding="utf-8") as file:
            file.write(f'<svg xmlns="http://www.w3.org/2000/svg" {size} viewBox="{x} {y} {width} {height}"')
            file.write(' fill-rule="evenodd" stroke-linecap="round" stroke-linejoin="round">\n')
            file.write(f'<rect x="{x}" y="{y}" {size} fill="{svg_color(self.options["bg"])}"/>\n')
            file.writelines(element(item) + "\n" for item in self.items.values() if item["fill"] or item.get("outline"))
            file.write("</svg>\n")


def font_size(item: dict[str, Any]) -> int:
    size = re.search(r"\b\d+", str(item["font"]))
    return int(size[0]) if size else 8


def element(item: dict[str, Any]) -> str:
    color, points = svg_color(item["fill"]), [f"{value:.2f}" for value in item["points"]]
    if item["kind"] == "text":
        style = f'fill="{color}" font-family="sans-serif" font-size="{font_size(item)}pt" text-anchor="{ANCHORS[item["anchor"]]}"'
        return f'<text x="{points[0]}" y="{points[1]}" {style}>{html.escape(item["text"])}</text>'
    tag, fill, stroke = ("polyline", "none", color) if item["kind"] == "line" else ("polygon", color, svg_color(item["outline"]))
    return f'<{tag} points="{" ".join(points)}" fill="{fill}" stroke="{stroke}" stroke-width="{item["width"]}"/>'


def load(name: str) -> None:
    """Executes the library's turtle.py in the module of this name: with Tk if there is a display, and otherwise with this module."""
    turtle: Any = sys.modules[name]
    loader = importlib.machinery.SourceFileLoader(name, turtle.__path__[0] + ".py")
    if "DISPLAY" in os.environ:
        loader.exec_module(turtle)
        return
    tkinter = sys.modules.get("tkinter")
    sys.modules["tkinter"] = sys.modules[__name__]
    try:
        loader.exec_module(turtle)
    finally:
        del sys.modules["tkinter"]
        if tkinter:
            sys.modules["tkinter"] = tkinter
    turtle._Root = Canvas
    turtle.TurtleScreenBase._resize = resize


def resize(screen: Any, width: "int | None" = None, height: "int | None" = None, color: "str | None" = None) -> Any:
    """Implements `turtle.screensize`."""
    screen.canvwidth, screen.canvheight = width or screen.canvwidth, height or screen.canvheight
    screen._bgcolor(color)
    return None if width or height or color else (screen.canvwidth, screen.canvheight)
