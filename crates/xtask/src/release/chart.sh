#!/bin/sh
# Packs the Helm chart, which is the same for all architectures.
set -eu

"$TOOLS/helm" lint --strict --quiet deploy/helm/cairn
"$TOOLS/helm" package --destination "$DIST" deploy/helm/cairn
