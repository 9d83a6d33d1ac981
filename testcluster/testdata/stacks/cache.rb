require "active_record"
require "active_support"
require "active_support/cache"
# SNIPPET extension.md ruby 0
ActiveRecord::Base.establish_connection(adapter: "sqlite3", database: "/srv/app/app.db", timeout: 5000)
# EXAMPLE rails_cache.rb
cache = PrimaryCache.new
puts "ready"
$stdout.flush
while (line = gets)
  word, key, value = line.split
  puts case word
       when "put" then cache.write(key, value, expires_in: 60) ? "ok" : "not written"
       when "get" then cache.read(key)
       when "drop" then cache.delete(key) && !cache.exist?(key) ? "ok" : "still there"
       else cache.fetch(key) { key } && cache.read(key)
       end
  $stdout.flush
end
