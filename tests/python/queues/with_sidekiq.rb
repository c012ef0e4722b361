# Sidekiq's workers load this file. Run as a program, it is the client: each line of its input is the number of a job to
# send, or "leftovers", and gets one line of JSON in reply.
ENV["REDIS_URL"] = "#{ENV.fetch("BROKER")}/5"

require "sidekiq"
require "sidekiq/api"

Redis.silence_deprecations = true

class Record
  include Sidekiq::Worker

  def perform(number)
    File.write(ENV.fetch("RUNS"), "#{number}\n", mode: "a")
  end
end

if $PROGRAM_NAME == __FILE__
  $stdout.sync = true
  $stdin.each_line(chomp: true) do |request|
    if request == "leftovers"
      stats = Sidekiq::Stats.new
      puts [stats.enqueued, stats.retry_size, stats.dead_size, stats.failed].to_json
    else
      puts Record.perform_async(Integer(request)).to_json
    end
  end
end
