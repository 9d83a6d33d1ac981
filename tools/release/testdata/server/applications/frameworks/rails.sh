. ./frameworks/site.sh

prepare() {
	useradd --system --create-home app
}

create() {
	first_release rails app
	runuser -u app -- sh -ec '
		openssl rand -hex 16 >config/master.key
		ruby -r active_support/all -r active_support/encrypted_configuration -e "ActiveSupport::EncryptedConfiguration.new(
			config_path: %(config/credentials.yml.enc), key_path: %(config/master.key), env_key: %(RAILS_MASTER_KEY),
			raise_if_missing_key: true).write(%(secret_key_base: $0))"
		RAILS_ENV=production bin/rails db:prepare' "$PASSWORD" >/dev/null
	site_unit app 'RAILS_ENV=production bin/rails server'
}

upgrade() {
	second_release
	rm -f config/master.key
	cat >db/migrate/2_add_author.rb <<-END
		class AddAuthor < ActiveRecord::Migration[7.2]
		  def change = add_column(:notes, :author, :string)
		end
	END
}
