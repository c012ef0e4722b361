#!/bin/sh
# Installs each artifact as a user would, and runs its binaries. The Debian package also serves data, under systemd.
set -eu

tar -C "$SCRATCH" -xzf "$DIST/cairn-$VERSION-$ARCH.tar.gz"
"$TOOLS/python" -m venv "$SCRATCH/venv"
"$SCRATCH/venv/bin/pip" install --quiet --no-index "$DIST"/*.whl
docker load --quiet --input "$DIST"/*-image.tar.gz
for program in cairn-server cairn-admin; do
    "$SCRATCH/cairn-$VERSION-$ARCH/bin/$program" --version | grep -F "$VERSION"
    "$SCRATCH/venv/bin/$program" --version | grep -F "$VERSION"
    docker run --rm --network none --entrypoint $program "cairn:$VERSION" --version | grep -F "$VERSION"
done

"$TOOLS/helm" template "$DIST/cairn-$VERSION.tgz" | grep -F "image: \"cairn:$VERSION\""
sh tests/deploy/package/run.sh "$DIST"/*.deb
