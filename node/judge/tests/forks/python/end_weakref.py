import weakref
class Thing:
    pass
thing, other = Thing(), Thing()
reference = weakref.ref(thing, lambda _: print("callback"))
plain = weakref.ref(other, print)
weakref.finalize(other, print, "finalized")
cache = weakref.WeakValueDictionary(a=thing)
print("end", len(cache))
