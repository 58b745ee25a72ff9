a: {schedule: '@daily', targets: web1, command: id, team: nobody}
