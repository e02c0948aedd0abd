name: Prepare the runner
description: Allows user namespaces and KVM on GitHub's Ubuntu, and fails if VMs would be emulated.

runs:
  using: composite
  steps:
    # Chromium's sandbox, virtiofsd and some tests need them without root.
    - name: Allow user namespaces
      shell: bash
      run: |
        sudo sysctl --write kernel.apparmor_restrict_unprivileged_userns=0
        unshare --user --map-root-user --mount --net true
    # Tests run as several users. Unlike chmod, a rule outlasts the installation of QEMU.
    - name: Allow KVM
      shell: bash
      run: |
        echo 'KERNEL=="kvm", GROUP="kvm", MODE="0666"' | sudo tee /etc/udev/rules.d/99-kvm.rules
        sudo udevadm control --reload-rules
        sudo udevadm trigger --settle --name-match=kvm
    - name: Run a trial guest on KVM
      shell: bash
      run: |
        make build
        bin/ccloudvm setup
        bin/ccloudvm doctor
        bin/ccloudvm doctor -f '{{.check}} {{.result}}' | grep -x 'accelerator ok'
        echo CIAO_TEST_KVM=1 >>"$GITHUB_ENV"
