<?php
function help() { debug_print_backtrace(); }
