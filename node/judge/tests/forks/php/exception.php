<?php
function fail() { echo $missing; throw new Exception("no"); }
fail();
