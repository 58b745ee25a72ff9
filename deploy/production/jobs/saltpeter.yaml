saltpeter-backup:
  description: Saves the cluster's state on each node's host, and keeps the last ten files.
  schedule: '15 1 * * *'
  targets: [salt-1, salt-2, salt-3]
  command: |
    set -e
    install -d -m 700 /var/backups/saltpeter
    cd /var/backups/saltpeter
    backup=$(date -u +%F-%H%M%S-%N).backup
    spctl snapshot save "$backup"
    spctl snapshot inspect "$backup"
    set -- 2*.backup
    while [ $# -gt 10 ]; do rm "$1"; shift; done
