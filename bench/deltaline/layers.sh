#!/bin/sh
echo "this script has moved: bench/delta/link-layers.sh $*" >&2
exit 2
