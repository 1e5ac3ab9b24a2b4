<?php
#: stack_kb 1024
function endless() { array_map("endless", [1]); }
try { endless(); } catch (Error $error) { echo $error->getMessage(); }
