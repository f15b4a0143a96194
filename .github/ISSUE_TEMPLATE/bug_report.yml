name: Bug report
description: An error, a wrong result or a slow job. For a vulnerability, follow SECURITY.md instead.
body:
  - type: textarea
    id: problem
    attributes:
      label: Problem
      description: The mount command, the application, the result that you expected, and the result that you got.
    validations:
      required: true
  - type: textarea
    id: doctor
    attributes:
      label: Output of zcache doctor
      description: >-
        Run your mount command with `doctor --thorough --json` in place of `mount`. With `--writable`, it writes to a
        scratch directory in the store. The output has no secrets, but it names your endpoint, bucket and some files.
      render: json
    validations:
      required: true
  - type: input
    id: system
    attributes:
      label: System
      description: The output of `zcache --version` and `uname -r`, the store, and whether zcache runs as root or in a container.
    validations:
      required: true
  - type: textarea
    id: status
    attributes:
      label: Status and log
      description: If the mount is running, the output of `zcache status MOUNTPOINT`, and the last lines of its log.
      render: text
