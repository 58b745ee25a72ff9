# /etc/saltpeter-node.yaml holds a node's own settings; saltpeter --help lists them. These two lines work on every node,
# because a node recognizes its own address in the list. A node that starts without `join` forms its own cluster.
key_file: /etc/saltpeter.key
join: [10.0.1.11, 10.0.1.12, 10.0.1.13]
