require_relative "application"
Rails.application.initialize!
Delayed::Job.establish_connection :queue

class Note < ActiveRecord::Base; end

# A result shares its job's database, so that a failover cannot keep the job's deletion and lose its result.
class Result < ActiveRecord::Base
  establish_connection :queue
end

# CacheEntry stands in for Solid Cache.
class CacheEntry < ActiveRecord::Base
  establish_connection :cache
end

class FinishJob < ActiveJob::Base
  def perform(name) = Result.create!(name:)
end

def run_task
  FileUtils.touch("/tmp/task-started")
  Result.create!(name: "task")
end

class NotesController < ActionController::Base
  skip_forgery_protection
  before_action(only: %i[create show]) { head :forbidden unless session[:user] }

  def index = render(plain: "#{Rails.root} #{Note.column_names.join(" ")}")
  def login = render(plain: session[:user] = "alice")
  def show = render(plain: Note.find_by!(name: params[:name]).text)
  def cached = render(plain: CacheEntry.find_or_create_by!(name: params[:name]).name)
  def finished = render(plain: Result.pluck(:name).join(" "))

  def create
    Note.create!(name: params[:name], text: request.raw_post)
    FinishJob.perform_later(params[:name])
    head :created
  end
end
