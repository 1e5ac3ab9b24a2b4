<?php
FFI::cdef("int printf(const char *, ...);")->printf("from C");
