<?php
var_dump(abs($_SERVER["REQUEST_TIME_FLOAT"] - microtime(true)) < 5);
unset($_SERVER["REQUEST_TIME"], $_SERVER["REQUEST_TIME_FLOAT"]);
var_dump($_SERVER, $_ENV, getenv(), array_keys($GLOBALS));
