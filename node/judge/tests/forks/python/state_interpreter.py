import sys
print(sys.argv, sys.orig_argv, sys.path, sys.flags, sys.executable, sys.prefix, sys.base_prefix, sys._xoptions, sys.warnoptions)
print(list(sys.modules), list(sys.path_importer_cache), sys.meta_path, sys.path_hooks)
print(sys.getrecursionlimit(), sys.getswitchinterval(), sys.dont_write_bytecode, sys.gettrace(), sys.getprofile(), sys.getdlopenflags())
print(sys.excepthook, sys.displayhook, sys.breakpointhook, hasattr(sys, "ps1"), hasattr(sys, "last_exc"), sys.is_finalizing())
import builtins, gc, io, site, threading, warnings
print(sorted(dir(builtins)), open is io.open, gc.isenabled(), gc.get_threshold(), [t.name for t in threading.enumerate()], warnings.filters)
for stream in sys.stdin, sys.stdout, sys.stderr, sys.__stdin__, sys.__stdout__, sys.__stderr__:
    print(stream, stream.errors, stream.newlines, stream.line_buffering, stream.write_through, stream.isatty(), stream.fileno(), stream.seekable())
    print(stream.buffer, getattr(stream.buffer, "raw", None), stream.mode, stream.name)
print(site.ENABLE_USER_SITE, site.USER_SITE, site.USER_BASE, site.PREFIXES, sys.stdout is sys.__stdout__)
