<?php
ini_set("memory_limit", "8M");
echo str_repeat("x", 20 << 20);
