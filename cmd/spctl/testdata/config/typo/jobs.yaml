purge: {schedule: never, targets: web1, command: id, gruop: db}
