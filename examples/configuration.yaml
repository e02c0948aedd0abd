# A container that is configured by an env file and by files, and has no capabilities.
#
#   ciao create workload examples/configuration.yaml
#   ciao create instance greeter --name hello --env AUDIENCE=Dublin
#   ciao wait instance hello --for succeeded
#   ciao logs hello                                # → Good morning, Dublin
name: greeter
kind: container
image: ciao-busybox:local
env_file: configuration.env
files:
- target: /usr/local/bin/greet
  mode: "0755"
  content: |
    #!/bin/sh
    echo "$GREETING, $AUDIENCE"
command: [/usr/local/bin/greet]
capabilities: {drop: [ALL]}
requirements: {vcpus: 0.1, memory_mib: 16}
