appendonly: "yes"
policy: allkeys-lru
login: ""
flags: []
pin: ""
