import gc
class Node:
    pass
node = Node()
node.self = node
del node
print(gc.collect() > 0, gc.garbage, gc.isenabled(), len(gc.get_referrers(Node)) > 0)
