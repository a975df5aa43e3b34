name: Release

on:
  push:
    tags: ["v1.*"]

permissions:
  contents: read

defaults:
  run:
    shell: bash # Naming the shell turns on pipefail.

jobs:
  # Two machines build the release. The jobs that run the compiler and the tests cannot sign or publish.
  build:
    strategy:
      matrix:
        copy: [first, second]
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
          cache: false # Other workflows write to the cache.
      - run: bash deploy/release.sh
      - name: Check that the tag is the version in the source
        run: test -f "dist/lockstep_${GITHUB_REF_NAME#v}_linux_amd64.tar.gz"
      - name: Take the notes from the changelog
        run: |
          awk -v version="${GITHUB_REF_NAME#v}" '/^## / { found = $2 == version; next } found' CHANGELOG.md |
            sed -E "s#\]\(([^):]+)\)#]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/\1)#g" >notes.md
          test -s notes.md
      - uses: actions/upload-artifact@v6
        with:
          name: ${{ matrix.copy }}
          path: |
            dist/
            notes.md

  checks:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container: # ci.yml explains these options.
      image: golang:1.27-bookworm
      options: --privileged --init --shm-size 2g
    env:
      CI: "true"
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0
          persist-credentials: false
      - run: git config --system --add safe.directory '*'
      - run: bash .ci/run

  full:
    uses: ./.github/workflows/full.yml

  publish:
    needs: [build, checks, full]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write # the release
      packages: write # the image
      id-token: write # Sigstore certifies this workflow, so the project has no signing key to keep.
    env:
      GH_TOKEN: ${{ github.token }}
      GH_REPO: ${{ github.repository }}
      IMAGE: ghcr.io/lockstep-kms/lockstep
    steps:
      - uses: actions/download-artifact@v7
      - name: Check that both builds have the same bytes
        run: diff -r first second && cd first/dist && sha256sum --check SHA256SUMS
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          cache: false
      - run: go install github.com/google/go-containerregistry/cmd/crane@v0.22.1
      - uses: sigstore/cosign-installer@6f9f17788090df1f26f669e9d70d6ae9567deba6 # v4.1.2
      - name: Sign the checksums, and verify them as the manual says
        working-directory: first/dist
        run: |
          cosign sign-blob --yes --bundle SHA256SUMS.sigstore.json SHA256SUMS
          cosign verify-blob SHA256SUMS --bundle SHA256SUMS.sigstore.json \
            --certificate-oidc-issuer https://token.actions.githubusercontent.com \
            --certificate-identity "https://github.com/$GH_REPO/.github/workflows/release.yml@$GITHUB_REF"
      - name: Push and sign the image
        working-directory: first/dist
        run: |
          version=${GITHUB_REF_NAME#v}
          crane auth login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          manifests=()
          for arch in amd64 arm64; do
            crane push "lockstep_${version}_linux_$arch.image.tar" "$IMAGE:$version-$arch"
            manifests+=(--manifest "$IMAGE:$version-$arch")
          done
          index=$(crane index append --docker-empty-base --tag "$IMAGE:$version" "${manifests[@]}")
          cosign sign --yes --recursive "$index"
      - name: Publish the release
        run: |
          prerelease=false
          [[ $GITHUB_REF_NAME != *-* ]] || prerelease=true
          gh release create "$GITHUB_REF_NAME" --verify-tag --prerelease="$prerelease" \
            --title "Lockstep ${GITHUB_REF_NAME#v}" --notes-file first/notes.md first/dist/*
