#!/bin/sh
# Packs the archive. `package.metadata.binstall` in Cargo.toml describes its name and its layout. Users' scripts rely on
# both.
set -eu
name=cairn-$VERSION-$ARCH

tar -C "$STAGE" --sort=name --owner=0 --group=0 --transform "s/^\./$name/" -czf "$DIST/$name.tar.gz" .
