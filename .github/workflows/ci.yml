name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
    inputs:
      long:
        description: Also run the tests that are marked as long
        type: boolean
        default: false

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-latest
    timeout-minutes: ${{ inputs.long && 240 || 90 }}
    # The tests need Debian's packages. They also create namespaces, mounts and containers, which needs privileges.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init
      volumes:
        - /var/lib/docker
    steps:
      - uses: actions/checkout@v4
        with:
          # The upgrade test builds the previous release from its commit.
          fetch-depth: 0
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      # The container tests connect to published ports on 127.0.0.1, so the engine must run in the job's own container.
      - name: Start a Docker engine
        run: |
          apt-get update -qq
          apt-get install -y -qq --no-install-recommends docker.io docker-compose
          dockerd --host unix:///run/job-docker.sock > /tmp/dockerd.log 2>&1 &
          export DOCKER_HOST=unix:///run/job-docker.sock
          echo "DOCKER_HOST=$DOCKER_HOST" >> "$GITHUB_ENV"
          timeout 60 sh -c 'until docker version > /dev/null 2>&1; do sleep 1; done' || { cat /tmp/dockerd.log; exit 1; }
      - name: Let Git read the checkout, which another user owns
        run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run ${{ inputs.long && '--long' || '' }}
      - name: Keep the servers' logs and jepsen's report
        if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: logs
          path: |
            target/tmp/*/log
            target/jepsen/*/report.html
            target/jepsen/*/plan.json
            target/jepsen/*/*.log
