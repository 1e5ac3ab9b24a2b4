#!/bin/sh
#: prints shell
echo shell
