#!/bin/sh
# Saves the image `cairn` for `docker load`. The chart asks for the version as the tag, the Compose files for `latest`.
set -eu
file=$DIST/cairn-$VERSION-$ARCH-image.tar

docker tag cairn "cairn:$VERSION"
docker save "cairn:$VERSION" cairn:latest > "$file"
gzip "$file"
