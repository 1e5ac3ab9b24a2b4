<?php
echo json_encode([ini_get_all(null, false), get_loaded_extensions(), get_declared_classes(), setlocale(LC_ALL, 0), PHP_BINARY]);
var_dump(memory_get_usage(), get_resources(), new stdClass(), cli_set_process_title("other"), cli_get_process_title());
