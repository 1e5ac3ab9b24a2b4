import heapq
from collections import defaultdict
graph = defaultdict(list)
for i in range(2000):
    for step in 1, 7, 31:
        graph[i].append((i * step % 97 + 1, (i + step) % 2000))
distance = {0: 0}
queue = [(0, 0)]
while queue:
    cost, node = heapq.heappop(queue)
    if cost > distance.get(node, float("inf")):
        continue
    for weight, other in graph[node]:
        new = cost + weight
        if new < distance.get(other, float("inf")):
            distance[other] = new
            heapq.heappush(queue, (new, other))
print(sum(distance.values()), max(distance.values()))
