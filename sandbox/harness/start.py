"""Starts a harness from its bytecode if this interpreter can read that, and else from its source. See `judging::calls::bytecode`."""

import marshal
import sys

MAGIC = sys.modules["_frozen_importlib_external"].MAGIC_NUMBER
__file__ = sys.argv.pop(1)
with open("__quorun__/bytecode", "rb") as stored, open(__file__, "rb") as source:
    if stored.read(len(MAGIC)) == MAGIC:
        parts, code, *imported = marshal.loads(stored.read())
    else:
        parts, code, imported = {}, compile(source.read(), __file__, "exec"), []
for module in imported:
    name = module.co_filename.removeprefix("__quorun__/").removesuffix(".py")
    sys.modules[name] = type(sys)(name)
    exec(module, vars(sys.modules[name]))  # noqa: S102 (it is the harness)
if parts:
    sys.modules["quorun_parts"].bytecode.update(parts)
exec(code)  # noqa: S102 (it is the harness)
