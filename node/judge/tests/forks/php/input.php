<?php
#: stdin 3 4\nä\nrest
var_dump(fscanf(STDIN, "%d %d"), fgets(STDIN), stream_get_contents(STDIN), array_map("stream_get_meta_data", [STDIN, STDOUT]));
