<?php
mt_srand(1);
echo mt_rand(), bcpow("2", "100"), mb_strtoupper("ä"), date("c", 0), simplexml_load_string("<a>b</a>"), preg_replace("/a+/", "b", "caat");
