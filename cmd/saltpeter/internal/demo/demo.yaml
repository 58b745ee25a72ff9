# Sample jobs of the demo. This host simulates the machines local-1, local-2 and local-3.
saltpeter_config:
  launcher: local
  auth: none # anyone on this host may start and kill jobs: for demos only

hello: # every 10 s on every machine
  schedule: '*/10 * * * * *'
  targets: '*'
  command: 'echo "hello from $SP_MACHINE_ID, run $SP_JOB_INSTANCE"'
  timeout: 5m

chatty: # a burst of output on one machine
  schedule: '30 * * * * *'
  targets: 'local-*'
  number_of_targets: 1
  command: 'seq 1 20000'

failing: # fails with exit code 28
  schedule: '15 * * * * *'
  targets: local-2
  command: 'echo "disk full" >&2; exit 28'

slow: # hangs on one machine until the timeout kills it
  schedule: '0 * * * * *'
  targets: '*'
  command: 'echo "copying"; [ "$SP_MACHINE_ID" != local-3 ] || sleep 300; echo "done"'
  timeout: 40s

backup: # under maintenance: it is due every 20 s and does not start
  schedule: '*/20 * * * * *'
  targets: local-1
  command: 'echo "saved"'

long: # start it manually, then follow or kill it
  schedule: never
  targets: local-1,local-3
  target_type: list
  command: 'for i in $(seq 1 300); do echo "step $i"; sleep 1; done'
  timeout: 10m
