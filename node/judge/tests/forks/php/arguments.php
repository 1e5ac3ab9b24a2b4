<?php
#: args -- -h é --version
var_dump($argc, $argv, getopt("h"), __FILE__, get_included_files());
