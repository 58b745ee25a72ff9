backup-orders:
  description: Dumps the last hour of orders to /var/backups, on each database server.
  schedule: '20 * * * *'
  timezone: {{.Zone}}
  targets: 'db-*'
  command: dump-database orders
  timeout: 10m

backup-warehouse:
  description: Copies the data warehouse to the backup storage.
  schedule: '30 1 * * *'
  timezone: {{.Zone}}
  targets: db-03
  command: copy-to-storage /var/lib/warehouse
  uses: [backup-storage]
  timeout: 3h

archive-wal:
  description: Ships the primary's write-ahead log, for point-in-time recovery.
  schedule: '*/10 * * * *'
  timezone: {{.Zone}}
  targets: db-01
  command: ship-wal

vacuum-orders:
  description: Reclaims space in the largest tables.
  schedule: '20 1 * * *'
  timezone: {{.Zone}}
  targets: db-01
  command: vacuum-tables orders

check-replication:
  description: Fails if the replica is more than a minute behind.
  schedule: '*/15 * * * *'
  timezone: {{.Zone}}
  targets: db-03
  command: replica-lag --max 60s
  notify_after: 2

clean-disk:
  description: Deletes core dumps from /var/crash. Start it when a database server's disk is full.
  schedule: never
  targets: 'db-*'
  command: delete-core-dumps /var/crash
