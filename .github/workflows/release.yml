# Publishes the archives, packages and images of a tag. CONTRIBUTING.md names the secret and the variable that it needs.
name: release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
defaults:
  run:
    shell: bash

jobs:
  build:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: rustup default "$(grep -oP '^rust-version = "\K[^"]+' Cargo.toml)"
      - run: sudo apt-get update && sudo apt-get install -y mosquitto qemu-user
      - run: .ci/archive dist
      # Fails if the tag is not the version of the program.
      - run: .ci/package "dist/kailash-${GITHUB_REF_NAME#v}-$(uname -m)-linux.tar.gz"
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.runner }}
          path: dist

  # A job of its own, so that no build script of a dependency runs beside the secrets.
  publish:
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      contents: write
      packages: write
    env:
      PUBLIC_KEY: ${{ vars.PUBLIC_KEY }}
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v4
        with:
          path: dist
          merge-multiple: true
      - run: sudo apt-get update && sudo apt-get install -y b3sum qemu-user-static
      - name: Unpack the programs
        run: |
          for arch in x86_64 aarch64; do
            mkdir "$arch"
            tar -xzf dist/*-"$arch"-linux.tar.gz -C "$arch" --strip-components=1
            # A name without the version gives `kailash upgrade` a URL that stays.
            cp dist/*-"$arch"-linux.tar.gz "dist/kailash-$arch-linux.tar.gz"
          done
      - name: Sign the archives and packages, and install an archive
        env:
          SECRET_KEY: ${{ secrets.SIGNING_KEY }}
        run: |
          for built in dist/*.tar.gz dist/*.deb; do
            # GitHub would rename a prerelease's package for its tilde, and the checksum would name another file.
            file=${built//\~/.}
            [ "$file" = "$built" ] || mv "$built" "$file"
            x86_64/bin/kailash artifact sign "$file" <(echo "$SECRET_KEY")
            (cd dist && sha256sum "${file#dist/}") > "$file.sha256"
          done
          deploy/install.sh dist/kailash-x86_64-linux.tar.gz --trust "$PUBLIC_KEY"
      - name: Push the images
        env:
          TOKEN: ${{ github.token }}
        run: |
          echo "$TOKEN" | docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin
          for variant in minimal python; do
            image=ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}-$variant
            for arch in x86_64 aarch64; do
              docker build --platform "linux/$arch" --build-arg "VARIANT=$variant" -f deploy/Containerfile \
                --tag "$image-$arch" --push "$arch/bin"
            done
            docker buildx imagetools create --tag "${image%-minimal}" "$image-x86_64" "$image-aarch64"
          done
      - name: Create the release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          options=(--notes "The archives and packages are signed by $PUBLIC_KEY.")
          [[ $GITHUB_REF_NAME != *-* ]] || options+=(--prerelease)
          gh release create "$GITHUB_REF_NAME" dist/* deploy/install.sh "${options[@]}"
