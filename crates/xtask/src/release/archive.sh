#!/bin/sh
# Packs the archive. `package.metadata.binstall` in Cargo.toml describes its name and its layout.
set -eu
name=cairn-$VERSION-$ARCH-unknown-linux-gnu

tar -C "$STAGE" --sort=name --owner=0 --group=0 --transform "s/^\./$name/" -czf "$DIST/$name.tar.gz" .
