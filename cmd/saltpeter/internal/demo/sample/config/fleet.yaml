highstate:
  description: Applies all Salt states, on five machines at a time.
  schedule: '40 * * * *'
  timezone: {{.Zone}}
  targets: '*'
  function: state.apply
  batch_size: 5
  env: {PATH: {{quote .ProgramDir}}} # never finds a real salt-call

check-disk-space:
  description: Fails if /var is more than 90% full. On database servers, the job clean-disk frees space.
  schedule: '5 * * * *'
  timezone: {{.Zone}}
  targets: '*'
  command: disk-usage /var --max 90%

rotate-logs:
  description: Compresses yesterday's logs, and deletes those older than 30 days.
  schedule: '15 0 * * *'
  timezone: {{.Zone}}
  targets: '*'
  command: compress-logs --keep 30d

install-updates:
  description: Installs security updates on a quarter of the machines at a time.
  schedule: '10 5 * * *'
  timezone: {{.Zone}}
  targets: '*'
  command: upgrade-packages --security
  batch_size: 25%
  stop_after_failures: 3

patch-first:
  description: Upgrades one web server, and reboots it if it has a new kernel.
  schedule: '10 3 * * sat'
  timezone: {{.Zone}}
  targets: web-01
  command: upgrade-packages --all
  batch_size: 1
  reboot: &reboot # simulated programs; a real command here would reboot this computer
    if: has-new-kernel
    command: pretend-restart
    check: probe-url http://localhost/health

patch-rest:
  description: Upgrades and reboots the other web servers, two at a time, once the first is back.
  after: patch-first
  targets: 'web-0[2-6]'
  command: upgrade-packages --all
  batch_size: 2
  reboot: *reboot
