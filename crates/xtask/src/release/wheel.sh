#!/bin/sh
# Packs the Python wheel. It has no Python code: pip copies the two binaries into the `bin` of the environment.
# The package is named cairn-server, because `cairn` is the name of an unrelated Python package.
set -eu
PATH=$TOOLS:$PATH
name=cairn_server-$VERSION

cd "$SCRATCH"
install -Dm755 -t "wheel/$name.data/scripts" "$STAGE/bin/cairn-server" "$STAGE/bin/cairn-admin"
install -Dm644 -t "wheel/$name.dist-info/licenses" "$STAGE/LICENSE"
cat > "wheel/$name.dist-info/METADATA" << END
Metadata-Version: 2.4
Name: cairn-server
Version: $VERSION
Summary: A Redis-compatible clustered server in which an acknowledged write is never lost
License-Expression: Apache-2.0
License-File: LICENSE
Description-Content-Type: text/plain

This package installs the programs cairn-server and cairn-admin.
END
cat > "wheel/$name.dist-info/WHEEL" << END
Wheel-Version: 1.0
Generator: cairn-xtask
Root-Is-Purelib: false
Tag: py3-none-linux_$ARCH
END
wheel pack wheel

# auditwheel reads which symbol versions the binaries need, and sets the oldest manylinux tag that has them all.
auditwheel repair --plat auto --wheel-dir "$DIST" "$name-py3-none-linux_$ARCH.whl"
