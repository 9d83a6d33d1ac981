class CreateCache < ActiveRecord::Migration[7.2]
  def change = create_table(:cache_entries) { |t| t.string :name }
end
