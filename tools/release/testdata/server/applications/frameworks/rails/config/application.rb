require "rails"
require "active_record/railtie"
require "active_job/railtie"
require "action_controller/railtie"
require "delayed_job_active_record"

class Site < Rails::Application
  config.load_defaults 7.2
  config.eager_load = false
  config.require_master_key = true
  config.logger = ActiveSupport::Logger.new($stdout)
  config.log_level = :warn
  config.active_record.dump_schema_after_migration = false
  config.active_job.queue_adapter = :delayed_job
end
