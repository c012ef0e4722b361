#!/bin/sh
# Packs the Debian package. dpkg-shlibdeps derives its dependencies from the binaries.
set -eu
umask 022

cd "$SCRATCH"
cp -r "$STAGE/deploy/debian" debian
cat > debian/changelog << END
cairn ($VERSION-1) stable; urgency=medium

  * Release $VERSION.

 -- The Cairn authors <>  $(date -R)
END

root=debian/tmp
share=$root/usr/share
mkdir -p $share/doc $share/man
cp -a "$STAGE/bin" $root/usr/bin
cp -a "$STAGE/docs" $share/doc/cairn
cp -a "$STAGE/man" $share/man/man1
cp "$STAGE/LICENSE" $share/doc/cairn/copyright
cp "$STAGE"/CHANGELOG.md $share/doc/cairn/changelog
gzip -9nr $share/man $share/doc/cairn/changelog
install -Dm644 "$STAGE/completions/bash" $share/bash-completion/completions/cairn-admin
install -Dm644 "$STAGE/completions/zsh" $share/zsh/vendor-completions/_cairn-admin
install -Dm644 "$STAGE/completions/fish" $share/fish/vendor_completions.d/cairn-admin.fish
install -Dm644 "$STAGE/deploy/redis.conf" $root/etc/cairn/cairn.conf
install -Dm644 -t $root/lib/systemd/system debian/cairn.service
install -Dm755 -t $root/DEBIAN debian/postinst debian/prerm
echo /etc/cairn/cairn.conf > $root/DEBIAN/conffiles

dpkg-shlibdeps $root/usr/bin/cairn-server $root/usr/bin/cairn-admin
dpkg-gencontrol
dpkg-deb --root-owner-group --build $root "$DIST"
