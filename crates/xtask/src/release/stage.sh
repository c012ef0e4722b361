#!/bin/sh
# Collects the documents, and the binaries of the directory $1 with their manual pages and completions.
set -eu

cp -r README.md CHANGELOG.md LICENSE docs deploy "$STAGE"
cd "$STAGE"
mkdir bin man completions
for program in cairn-server cairn-admin; do
    strip -o bin/$program "$1/$program"
done
ln -s cairn-server bin/cairn-sentinel
bin/cairn-admin man man
for shell in bash zsh fish; do
    bin/cairn-admin completions $shell > completions/$shell
done
chmod -R u=rwX,go=rX .
