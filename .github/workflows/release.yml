name: Release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]
  # A run by hand builds and tries everything, and publishes nothing.
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/ci.yml

  build:
    strategy:
      fail-fast: false
      matrix:
        include:
          - { arch: x86_64, runner: ubuntu-24.04 }
          - { arch: aarch64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    # The binaries must run on Debian 12, whose glibc is older than the runner's. Making the images needs privileges.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init
      volumes:
        - /var/lib/docker
    env:
      TAG: ${{ github.ref_type == 'tag' && github.ref_name || '' }}
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - name: Install Debian's tools
        run: |
          apt-get update -qq
          apt-get install -y -qq --no-install-recommends debootstrap docker.io dpkg-dev
      # The trial of the package mounts a part of the checkout, so the engine must run in the job's own container.
      - name: Start a Docker engine
        run: |
          # With cgroup v2, a group can pass its controllers to nested containers only if it has no processes itself.
          mkdir /sys/fs/cgroup/job
          xargs -rn1 < /sys/fs/cgroup/cgroup.procs > /sys/fs/cgroup/job/cgroup.procs || true
          export DOCKER_HOST=unix:///run/job-docker.sock
          echo "DOCKER_HOST=$DOCKER_HOST" >> "$GITHUB_ENV"
          dockerd --host "$DOCKER_HOST" > /tmp/dockerd.log 2>&1 &
          timeout 60 sh -c 'until docker version > /dev/null 2>&1; do sleep 1; done' || { cat /tmp/dockerd.log; exit 1; }
      - run: cargo xtask release ${TAG:+--tag "$TAG"}
      - uses: actions/upload-artifact@v4
        with:
          name: dist-${{ matrix.arch }}
          path: target/dist
          if-no-files-found: error
          compression-level: 0

  publish:
    if: github.event_name == 'push'
    needs: [test, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          pattern: dist-*
      # Each build has its own checksums and a copy of the chart. The release has one of each.
      - name: Verify and merge the builds
        run: |
          mkdir dist
          for build in dist-*; do
            (cd "$build" && sha256sum --check SHA256SUMS)
            mv "$build"/cairn* dist
          done
          cd dist
          sha256sum cairn* > SHA256SUMS
      - name: Publish the release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
          CHANGELOG: ${{ github.server_url }}/${{ github.repository }}/blob/${{ github.ref_name }}/CHANGELOG.md
        run: |
          gh release create "$GITHUB_REF_NAME" dist/* --verify-tag --title "Cairn ${GITHUB_REF_NAME#v}" \
            --notes "Read [the changelog]($CHANGELOG) before you upgrade."
