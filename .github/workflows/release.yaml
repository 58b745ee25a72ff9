# A tag such as v1.2.3 builds a release: deb and rpm packages for two architectures, and a container image.
name: release
on:
  push:
    tags: ["v[0-9]*"]
permissions:
  contents: read
jobs:
  packages:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # the version comes from the tag
      - uses: actions/setup-go@v6
        with:
          # The newest patch release, as in the tests. go.mod names the oldest, which lacks the security fixes.
          go-version: "1.27"
          check-latest: true
      - run: make packages
      - run: gh release create "$GITHUB_REF_NAME" --verify-tag --generate-notes dist/packages/*
        env:
          GH_TOKEN: ${{ github.token }}
  image:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0
      - run: echo "version=$(deploy/version)" >> "$GITHUB_ENV"
      - uses: docker/setup-buildx-action@v3
      - uses: docker/login-action@v3
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - uses: docker/build-push-action@v6
        with:
          context: .
          file: deploy/docker/Dockerfile
          platforms: linux/amd64,linux/arm64
          build-args: VERSION=${{ env.version }}
          tags: ghcr.io/${{ github.repository }}:${{ env.version }}
          push: true
