from functools import cache, reduce
from itertools import accumulate, groupby, permutations
from math import comb, gcd, inf, isqrt, lcm, prod
@cache
def ways(n, coins=(50, 25, 10, 5, 1)):
    if n == 0:
        return 1
    return sum(ways(n - coin, coins[i:]) for i, coin in enumerate(coins) if coin <= n)
print(ways(200), comb(40, 20), lcm(12, 18), prod(range(1, 10)), isqrt(10**20), reduce(gcd, [84, 36, 48]), inf)
print(len(list(permutations("abcde"))), list(accumulate([1, 2, 3])), [k for k, _ in groupby("aabbc")], ways.cache_info())
