/* Up to GCC 12, strings and streams included <cstdint> through this header. cc1plus.c puts it in front of the real one. */
#include_next <bits/char_traits.h>
#if __cplusplus >= 201103L
#include <cstdint>
#endif
