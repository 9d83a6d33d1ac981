class CreateQueue < ActiveRecord::Migration[7.2]
  def change
    create_table(:results) { |t| t.string :name }
    create_table :delayed_jobs do |t|
      t.integer :priority, :attempts, default: 0
      t.string :handler, :last_error, :locked_by, :queue
      t.datetime :run_at, :locked_at, :failed_at
    end
  end
end
