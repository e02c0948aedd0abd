# A whole ciao cluster in one machine, for developers of ciao
#
#   ccloudvm create ciao
#   eval "$(ccloudvm env ciao)"
#   ciao list nodes
#
# In a checkout of ciao, the VM mounts it at the same path and has its bin/ on the PATH. Edit and run
# `make build` on the host, then `ccloudvm run ciao -- singlevm setup`: the VM needs no Go toolchain
# (the workload ciao-go has one).
# To use another checkout, pass --mount checkout,none,/path/to/checkout. Outside a checkout, the VM
# gets the programs in ccloudvm's directory.
---
version: 1
inherits: debian-12
workload: ciao
packages:
- apparmor
- busybox-static
- ca-certificates
- conntrack
- curl
- dnsmasq-base
- docker.io
- git
- iproute2
- iptables
- iputils-ping
- make
- mmdebstrap
- nftables
${{- if eq .Arch "arm64"}}
- qemu-efi-aarch64
- qemu-system-arm
${{- else}}
- ovmf
- qemu-system-x86
${{- end}}
- qemu-utils
- restic
- rsync
- runc
- tcpdump
- tini
images:
- tiny
${{- if not .Checkout}}
programs: [ciao, singlevm, bat]
${{- end}}
# make-cluster notices new programs by itself, so an edit in the checkout needs no new set-up.
cache_ignore: [checkout]
per_instance:
- task: Setting up a cluster, if ciao is built
  run: /usr/local/lib/ciao/make-cluster
# A project's Compose files then mount its folders. The singlevm of an older checkout lacks the command.
- task: Sharing the project with the cluster, if there is one
  run: '[ -z "$CCLOUDVM_PROJECT" ] || [ ! -e /var/lib/ciao/singlevm/programs/ciao ] || /var/lib/ciao/singlevm/programs/singlevm share "$CCLOUDVM_PROJECT" || echo "Compose projects get copies of their folders."'
# A fork keeps the cluster and its certificate authority, but has another address and other ports.
per_fork:
- task: Adding this machine's address to the API's certificate, if there is a cluster
  run: 'programs=/var/lib/ciao/singlevm/programs; [ ! -e $programs/ciao ] || { $programs/singlevm setup --api-name "$CCLOUDVM_ADDRESS" >&2 && echo "The cluster has the certificate authority and the users of its original."; }'
- task: Forwarding *.localhost from the host
  run: /usr/local/lib/ciao/forward-sites
per_boot:
- task: Forwarding *.localhost from the host
  run: /usr/local/lib/ciao/forward-sites
# The machine may have no cluster. The singlevm of an older checkout lacks the command, and exits with 2.
- task: Waiting for the cluster, if there is one
  run: 'programs=/var/lib/ciao/singlevm/programs; [ ! -e $programs/ciao ] || $programs/singlevm wait || [ $? = 2 ]'
vm:
  mem_mib: 4000
  cpus: 2
  disk_gib: 20
  ports:
  - {host: 8889, guest: 18889}
  # Browsers resolve *.localhost to 127.0.0.1, which all VMs share.
  - {host: 18080, guest: 18080, host_ip: 127.0.0.1, next_free: true}
${{- with .Checkout}}
  mounts:
  - tag: checkout
    security_model: none
    path: ${{.}}
${{- end}}
...
---
#cloud-config
${{- $checkout := .MountPath "checkout"}}
${{- $path := "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}}
${{- $helpers := "/usr/local/lib/ciao"}}
${{- if $checkout}}${{$path = printf "%s:%s" $helpers $path}}${{end}}
write_files:
# This sets the PATH for SSH commands. profile.d sets it for login shells, and sudoers.d for sudo.
- path: /etc/environment
  append: true
  content: |
    PATH="${{$path}}"
- path: /etc/profile.d/ciao.sh
  content: |
    export PATH="${{$path}}"
${{- with $checkout}}
# The programs of the checkout's bin/ are run as copies: a program that a build replaces on the host while the guest still has pages of
# the one before would otherwise be a mixture of both.
- path: ${{$helpers}}/fresh
  permissions: '0755'
  content: |
    #!/bin/sh
    # fresh NAME ARGUMENT...: run the program NAME of the checkout as it is now on the host; singlevm and bat as root, who only may.
    name=$1 user=$(id -u)
    shift
    case $name in singlevm|bat) [ "$user" -eq 0 ] || exec sudo -- ${{$helpers}}/fresh "$name" "$@" ;; esac
    copies=/var/tmp/ciao-programs-$user
    [ -d "$copies" ] || mkdir -m 700 "$copies"
    for program in ciao singlevm bat; do
      built=${{.}}/bin/$program copy=$copies/$program
      if [ -e "$copy" ] && [ ! "$built" -nt "$copy" ] && [ ! "$built" -ot "$copy" ]; then continue; fi
      # `go build` touches an unchanged program. The first page has the build id, which is a hash of the content.
      if ! cmp -s -n 4096 "$built" "$copy"; then
        install -p -m 555 "$built" "$copy.$$" && mv -f "$copy.$$" "$copy"
      fi
    done
    exec "$copies/$name" "$@"
- path: ${{$helpers}}/ciao
  permissions: '0755'
  content: |
    #!/bin/sh
    exec ${{$helpers}}/fresh ciao "$@"
- path: ${{$helpers}}/singlevm
  permissions: '0755'
  content: |
    #!/bin/sh
    exec ${{$helpers}}/fresh singlevm "$@"
- path: ${{$helpers}}/bat
  permissions: '0755'
  content: |
    #!/bin/sh
    exec ${{$helpers}}/fresh bat "$@"
${{- end}}
# Every machine has a cluster with a certificate authority of its own, also one whose disk is a copy
# of another's. The set-up prepares one that nobody has used, which a copy only gives new keys.
- path: ${{$helpers}}/make-cluster
  permissions: '0755'
  content: |
    #!/bin/sh
    set -e
    export HOME=/root PATH=${{$path}}
    cluster=/var/lib/ciao/singlevm unused=/var/lib/ciao-unused
    # Only the workload ciao-go has a build script.
    if [ "$1" != prepare ] && [ -e ${{$helpers}}/build ]; then ${{$helpers}}/build; fi
    cd ${{if $checkout}}${{$checkout}}/bin${{else}}/usr/local/bin${{end}} 2> /dev/null || true
    if ! programs=$(stat -c '%s %y' ciao singlevm 2> /dev/null); then
      [ "$1" = prepare ] || echo "There is no cluster yet: run make build, then bin/ccloudvm run $CCLOUDVM_NAME -- singlevm setup --ingress --api-name $CCLOUDVM_ADDRESS"
      exit
    fi
    cd /
    systemctl start docker
    if [ "$1" = prepare ]; then
      singlevm setup
      systemctl stop ciao-singlevm-launcher ciao-singlevm-controller ciao-singlevm-scheduler
      # Without their program, the daemons do not start in a copy that boots.
      rm $cluster/pki/ca.pem $cluster/pki/*-key.pem $cluster/programs/ciao
      echo "$programs" > $unused
      exit
    fi
    if [ -e $unused ] && [ "$(cat $unused)" = "$programs" ]; then
      rm $unused
    elif [ -e $cluster ]; then
      rm -f $unused
      singlevm cleanup
    fi
    ingress=
    if ss -Hltnp '( sport = 80 or sport = 443 )' | grep -qv singlevm; then
      echo "The ingress is off, because another program in the guest has port 80 or 443."
    elif singlevm setup --help | grep -q -e --ingress; then # an older checkout lacks it
      ingress=--ingress
    fi
    singlevm setup $ingress --api-name "$CCLOUDVM_ADDRESS"
    echo "The cluster runs."
    # Log the user in for a project's `up` commands, unless they have selected another context.
    sudo -H -u ${{.User}} sh -c '
      current=$(ciao context list -f "{{if .current}}{{.name}}{{end}}" | tr -d "\n")
      [ "${current:-singlevm}" != singlevm ] || ciao login - --name singlevm --replace --controller 198.51.100.1 --ca-cert "$0"
    ' $cluster/users/ca.pem < $cluster/users/blue.pem >&2 || echo 'To use it in the guest, run: eval "$(sudo singlevm env)"'
# With this file, ccloudvm sets CIAO_COMPOSE_PROXY whenever the host has a proxy.
- path: ${{$helpers}}/controller
  content: 198.51.100.1:8889
# The ingress gets the same port on the guest's localhost as on the host's, so a URL works on both.
- path: ${{$helpers}}/forward-sites
  permissions: '0755'
  content: |
    #!/bin/sh
    set -e
    port=${CCLOUDVM_PORT_18080:-18080}
    sed -i '/^CIAO_LOCALHOST_PORT=/d; /^CIAO_WEB_LINK_HOST=/d' /etc/environment
    echo "CIAO_LOCALHOST_PORT=$port" >> /etc/environment
    case $CCLOUDVM_ADDRESS in 127.*) echo "CIAO_WEB_LINK_HOST=$CCLOUDVM_ADDRESS" >> /etc/environment ;; esac
    unit=/etc/systemd/system/ciao-sites.socket
    if [ "$port" != 80 ] && ! grep -qx "ListenStream=127.0.0.1:$port" $unit; then
      systemctl stop ciao-sites.socket ciao-sites.service
      sed -i "s/=127.0.0.1:.*/=127.0.0.1:$port/" $unit
      systemctl daemon-reload
      systemctl start ciao-sites.socket
    fi
- path: /etc/systemd/system/ciao-sites.socket
  content: |
    [Socket]
    ListenStream=10.0.2.15:18080
    ListenStream=127.0.0.1:18080
    FreeBind=yes
    [Install]
    WantedBy=sockets.target
- path: /etc/systemd/system/ciao-sites.service
  content: |
    [Service]
    ExecStart=/lib/systemd/systemd-socket-proxyd 127.0.0.1:80
# The cluster's API answers at an address that only this machine has. Through this port the host reaches it, too.
- path: /etc/systemd/system/ciao-api.socket
  content: |
    [Socket]
    ListenStream=10.0.2.15:18889
    FreeBind=yes
    [Install]
    WantedBy=sockets.target
- path: /etc/systemd/system/ciao-api.service
  content: |
    [Service]
    # While the machine lacks that address, also without any cluster, it must not take the default route.
    # systemd-networkd leaves routes of the protocol kernel alone. singlevm cleanup removes only its own metric.
    ExecStartPre=/bin/ip route replace unreachable 198.51.100.0/24 proto kernel metric 65536
    ExecStart=/lib/systemd/systemd-socket-proxyd 198.51.100.1:8889
- path: /etc/sudoers.d/ciao
  permissions: '0440'
  content: |
    Defaults secure_path="${{$path}}"
- path: /etc/motd
  content: |

    The ciao cluster in this machine:   singlevm status && singlevm verify
    ${{- with $checkout}}
    Your checkout:                      ${{.}} (the programs of its bin/ are on the PATH)
    ${{- end}}

runcmd:
${{- with .MountPath "image-tiny"}}
- install -d /usr/local/share/ccloudvm/images/built && ln -sfn ${{.}} /usr/local/share/ccloudvm/images/built/
${{- end}}
- usermod -aG docker ${{.User}}
- ${{beginTask . "Docker Engine answers"}}
- systemctl start docker && docker version > /dev/null
- ${{endTaskCheck .}}
${{- if $checkout}}
- ${{beginTask . (printf "Checkout at %s" $checkout)}}
- test -e ${{$checkout}}/go.mod
- ${{endTaskCheck .}}
${{- end}}
${{- with .MountPath "programs"}}
- install -m 555 ${{.}}/* /usr/local/bin/
${{- end}}
- systemctl enable --now --no-reload ciao-api.socket ciao-sites.socket
- ${{beginTask . "Preparing a cluster, if ciao is built"}}
- ${{$helpers}}/make-cluster prepare
- ${{endTaskCheck .}}
...
