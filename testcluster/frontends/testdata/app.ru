# The application of servers_test.go, for Puma.
require "digest/sha2"
require "uri"

events = lambda do |name|
  Enumerator.new do |out|
    out << "data: first\n\n"
    3000.times { File.exist?(name) ? break : sleep(0.01) }
    out << "data: received\n\n" if File.exist?(name)
  end
end

run(lambda do |env|
  path, query = env["PATH_INFO"], URI.decode_www_form(env["QUERY_STRING"]).to_h
  return [200, { "content-type" => "text/event-stream" }, events.call(query["id"])] if path == "/events"

  text = query["text"] * query["repeat"].to_i
  if path == "/write"
    text += Digest::SHA256.hexdigest(env["rack.input"].read)
    File.write("journal", "#{query["id"]}\n", mode: "a")
  end
  sleep(query["ms"].to_i / 1000.0)
  [path == "/reject" ? 401 : 200, {}, [text]]
end)
