<?php
#: stdin one\ntwo\n
var_dump(readline("? "), readline(), readline());
