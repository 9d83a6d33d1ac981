# An Active Record application with the four databases of Rails 8.
require "active_record"
require_relative "initializer"

class Note < ActiveRecord::Base; end
class Release < ActiveRecord::Base; end
class Entry < ActiveRecord::Base; end
class Job < ActiveRecord::Base; end
class Message < ActiveRecord::Base; end

{ Note => "", Release => "", Entry => "_cache", Job => "_queue", Message => "_cable" }.each do |model, suffix|
  model.establish_connection(adapter: "sqlite3", database: "storage/production#{suffix}.sqlite3", timeout: 5000)
end

def prepare(model)
  model.connection.execute("PRAGMA journal_mode = WAL")
  model.connection.create_table(model.table_name, if_not_exists: true) do |t|
    t.string :text
    t.boolean :done
  end
end
