base-url: http://ntfy.example.com
listen-http: ":8080"
cache-file: /data/app.db
attachment-cache-dir: /data/uploads
# Every request needs a rule from the second database.
auth-file: /data/users.db
auth-default-access: deny-all
visitor-request-limit-burst: 1000000
