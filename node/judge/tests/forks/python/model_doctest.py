def double(x):
    """
    >>> double(2)
    4
    >>> double("a")
    'aa'
    >>> double(None)
    0
    """
    return x * 2
import doctest
print(doctest.testmod())
