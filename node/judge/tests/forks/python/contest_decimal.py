from decimal import ROUND_HALF_UP, Decimal, getcontext
from fractions import Fraction
getcontext().prec = 50
print(Decimal(2).sqrt(), Decimal("2.675").quantize(Decimal("0.01"), rounding=ROUND_HALF_UP))
print(Fraction(355, 113).limit_denominator(50), sum(Fraction(1, n) for n in range(1, 20)), round(2.5), f"{1/3:.10f}", 10**30 % 7)
