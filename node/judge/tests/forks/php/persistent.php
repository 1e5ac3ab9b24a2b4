<?php
#: outputs *-journal
$database = new PDO("sqlite:data", options: [PDO::ATTR_PERSISTENT => true]);
echo $database->exec("begin; create table t(a); insert into t values (1)");
