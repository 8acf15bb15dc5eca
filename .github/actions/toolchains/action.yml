name: Toolchains
description: Puts the toolchains that build and try the packages in PATH. Those of the tests are in .ci/Dockerfile.

runs:
  using: composite
  steps:
    - uses: actions/setup-python@v6
      with:
        python-version: '3.15'
    - uses: actions/setup-go@v6
      with:
        go-version: '1.27'
        cache: false
    - uses: actions/setup-node@v6
      with:
        node-version: '26'
    - uses: actions/setup-java@v5
      with:
        distribution: temurin
        java-version: '25'
    # GitHub has no action for Maven, so the Maven of the runner downloads it.
    - shell: bash
      working-directory: ${{ runner.temp }}
      run: |
        version=3.10.3
        mvn -q -B org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy \
          -Dartifact="org.apache.maven:apache-maven:$version:tar.gz:bin" -DoutputDirectory=.
        tar -xzf "apache-maven-$version-bin.tar.gz"
        echo "$PWD/apache-maven-$version/bin" >>"$GITHUB_PATH"
