# Publishes the files of e2e/release for a tag vVERSION, as a release of this repository. Each of the other places is
# skipped unless the repository has its settings:
#   images and charts   the variable IMAGE_REPOSITORY, like registry.example/dtkv; the secrets REGISTRY_USER and REGISTRY_PASSWORD
#   the wheel           the secret PYPI_TOKEN
#   the jars            the variable MAVEN_REPOSITORY, a URL; the secrets MAVEN_USER and MAVEN_PASSWORD
#   the crates          the secret CARGO_REGISTRY_TOKEN
name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions: {}

concurrency:
  group: release-${{ github.ref }}

defaults:
  run:
    shell: bash

jobs:
  build:
    runs-on: ubuntu-24.04
    # The programs need the C library that they are built with. node/docs/install.md names that of Debian 12.
    container: rust:bookworm
    timeout-minutes: 240
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
          persist-credentials: false
      - name: Let git use the clone, which belongs to a user outside the container
        run: git config --global --add safe.directory '*'
      - name: Check the tag and the changelog
        run: e2e/packaging/check-tag "$GITHUB_REF_NAME"
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Install Python and Java
        run: |
          micromamba create --yes --prefix "$RUNNER_TEMP/toolchains" --channel conda-forge python=3.15 openjdk=25 maven=3.10
          printf '%s\n' "$RUNNER_TEMP"/toolchains/{bin,lib/jvm/bin} >>"$GITHUB_PATH"
          echo "JAVA_HOME=$RUNNER_TEMP/toolchains/lib/jvm" >>"$GITHUB_ENV"
      - name: Install Rust
        run: rustup toolchain install && rustup component add llvm-tools
      - name: Make the files
        env:
          REPOSITORY: ${{ vars.IMAGE_REPOSITORY || 'localhost/dtkv' }}
        run: e2e/release --repository "$REPOSITORY" target/files
      # The other parts need a machine of their own. `e2e/test --long` has run them.
      - name: Try the programs and the libraries
        run: e2e/packages --release target/files archive python java go
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: target/files
          if-no-files-found: error

  # Before the release, whose install.yaml names these images.
  images:
    needs: build
    if: vars.IMAGE_REPOSITORY != ''
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: release
      - name: Push the images and the charts
        env:
          REPOSITORY: ${{ vars.IMAGE_REPOSITORY }}
          REGISTRY_USER: ${{ secrets.REGISTRY_USER }}
          REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}
        run: |
          version=${GITHUB_REF_NAME#v}
          skopeo login --username "$REGISTRY_USER" --password-stdin "${REPOSITORY%%/*}" <<<"$REGISTRY_PASSWORD"
          helm registry login --username "$REGISTRY_USER" --password-stdin "${REPOSITORY%%/*}" <<<"$REGISTRY_PASSWORD"
          for image in node operator; do
            skopeo copy --preserve-digests "oci-archive:$image-$version.tar" "docker://$REPOSITORY/$image:$version"
          done
          for chart in dtkv-operator dtkv-cluster; do
            helm push "$chart-$version.tgz" "oci://$REPOSITORY/charts"
          done

  release:
    needs: [build, images]
    if: ${{ !cancelled() && needs.build.result == 'success' && contains(fromJSON('["success", "skipped"]'), needs.images.result) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: write
    env:
      GH_TOKEN: ${{ github.token }}
      GH_REPO: ${{ github.repository }}
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: release
      - run: sha256sum --check --strict SHA256SUMS
      - name: Tag the module for Go, unless an earlier attempt has
        run: |
          tag=tags/client/go/$GITHUB_REF_NAME
          [ "$(gh api "repos/$GH_REPO/git/ref/$tag" --jq .object.sha)" = "$GITHUB_SHA" ] ||
            gh api "repos/$GH_REPO/git/refs" -f "ref=refs/$tag" -f "sha=$GITHUB_SHA"
      - name: Publish the files
        run: |
          pages=$GITHUB_SERVER_URL/$GH_REPO/blob/$GITHUB_REF_NAME
          notes="[Changes]($pages/CHANGELOG.md), [installation]($pages/node/docs/install.md), [upgrading]($pages/node/docs/upgrading.md)"
          gh release create "$GITHUB_REF_NAME" --verify-tag --title "DtKV ${GITHUB_REF_NAME#v}" --notes "$notes" ./*

  # A job for each index, so that one that fails can be repeated alone.
  index:
    needs: release
    if: ${{ !cancelled() && needs.release.result == 'success' }}
    strategy:
      fail-fast: false
      matrix:
        files: [wheel, jars, crates]
    runs-on: ubuntu-24.04
    # The first release of the crates has to wait for hours.
    timeout-minutes: 300
    permissions:
      contents: read
    env:
      HAS_WHEEL_INDEX: ${{ matrix.files == 'wheel' && secrets.PYPI_TOKEN != '' }}
      HAS_JARS_INDEX: ${{ matrix.files == 'jars' && vars.MAVEN_REPOSITORY != '' && secrets.MAVEN_PASSWORD != '' }}
      HAS_CRATES_INDEX: ${{ matrix.files == 'crates' && secrets.CARGO_REGISTRY_TOKEN != '' }}
    steps:
      - if: env.HAS_WHEEL_INDEX == 'true' || env.HAS_JARS_INDEX == 'true'
        uses: actions/download-artifact@v4
        with:
          name: release
      - name: Publish the wheel
        if: env.HAS_WHEEL_INDEX == 'true'
        env:
          TWINE_USERNAME: __token__
          TWINE_PASSWORD: ${{ secrets.PYPI_TOKEN }}
        run: pipx run twine upload --non-interactive ./*.whl
      - if: env.HAS_JARS_INDEX == 'true'
        uses: actions/setup-java@v4
        with:
          distribution: temurin
          java-version: 25
          server-id: release
          server-username: MAVEN_USER
          server-password: MAVEN_PASSWORD
      - name: Publish the jars
        if: env.HAS_JARS_INDEX == 'true'
        env:
          MAVEN_REPOSITORY: ${{ vars.MAVEN_REPOSITORY }}
          MAVEN_USER: ${{ secrets.MAVEN_USER }}
          MAVEN_PASSWORD: ${{ secrets.MAVEN_PASSWORD }}
        run: |
          for library in dtkv-{client,spring-boot}-"${GITHUB_REF_NAME#v}"; do
            mvn --batch-mode deploy:deploy-file -DrepositoryId=release -Durl="$MAVEN_REPOSITORY" -Dfile="$library.jar" \
              -DpomFile="$library.pom" -Dsources="$library-sources.jar" -Djavadoc="$library-javadoc.jar"
          done
      # Cargo publishes only from sources, and packs the same crates again.
      - if: env.HAS_CRATES_INDEX == 'true'
        uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Publish the crates
        if: env.HAS_CRATES_INDEX == 'true'
        env:
          CARGO_REGISTRY_TOKEN: ${{ secrets.CARGO_REGISTRY_TOKEN }}
        run: rustup toolchain install && e2e/packaging/publish-crates
