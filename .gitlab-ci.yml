# Tests each push. For a tag, builds the release only if bat passes on real clusters and no
# vulnerability is known. docs/operate/release-gate.md says what the runner needs.
stages: [test, gate, packages]

default:
  tags: [ciao] # a shell executor with Go and sudo, which runs one job at a time

variables:
  BAT_FLAGS: --parallel 8 --time-scale 5
  GIT_DEPTH: "0" # for the tag, which gives the version

.release:
  rules:
    - if: $CI_COMMIT_TAG =~ /^v/
    - if: $CI_PIPELINE_SOURCE == "web"

test:
  stage: test
  timeout: 60m
  interruptible: true
  rules:
    - if: $CI_COMMIT_BRANCH
  script:
    - .ci/run

gate:
  extends: .release
  stage: gate
  timeout: 60m
  parallel: 3
  script:
    - make deps
    - sudo bin/bat --build-images
    - sudo bin/singlevm setup --nodes 3 --ingress
    - mkdir -p reports
    - >-
      sudo bin/bat $BAT_FLAGS --policy .ci/release-policy.yaml --shard "$CI_NODE_INDEX/$CI_NODE_TOTAL"
      --junit reports/bat.xml --tap reports/bat.tap --html reports/bat.html
  after_script:
    - sudo bin/singlevm cleanup
  artifacts:
    when: always
    paths: [reports/]
    reports:
      junit: reports/bat.xml

vulnerabilities:
  extends: .release
  stage: gate
  timeout: 30m
  script:
    - make vulncheck

packages:
  extends: .release
  stage: packages
  timeout: 60m
  needs:
    - job: gate
      artifacts: false
    - job: vulnerabilities
      artifacts: false
  script:
    - make release
  artifacts:
    paths: [bin/release/, bin/release-notes.md]
