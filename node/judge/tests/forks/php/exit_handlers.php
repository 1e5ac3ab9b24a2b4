<?php
#: outputs left.txt
$kept = new class { function __destruct() { echo "destroyed\n"; } };
register_shutdown_function(function () { echo "shutdown\n"; exit(9); });
ob_start(fn($text) => strtoupper($text));
$file = fopen("left.txt", "w");
fwrite($file, "not closed");
exit(7);
