saltpeter-backup:
  description: Saves the cluster's state on each node's host, in one file for each day of the week.
  schedule: '15 1 * * *'
  targets: [salt-1, salt-2, salt-3]
  command: |
    set -e
    install -d -m 700 /var/backups/saltpeter
    backup=/var/backups/saltpeter/$(date +%a).backup
    spctl snapshot save --force "$backup"
    spctl snapshot inspect "$backup"
