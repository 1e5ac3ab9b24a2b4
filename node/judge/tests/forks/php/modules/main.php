<?php
require "helper.php";
help();
