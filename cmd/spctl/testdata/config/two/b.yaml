b: {after: a, targets: web1, command: 'id &> /dev/null'}
