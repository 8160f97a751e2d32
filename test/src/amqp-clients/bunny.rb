# Tests a work queue, a topic exchange and confirms with Bunny. The first argument is the broker URL.
require 'bunny'
require 'timeout'

connection = Bunny.new(ARGV[0], automatically_recover: false)
connection.start
channel = connection.create_channel
channel.prefetch(2)
channel.confirm_select

Timeout.timeout(30) do
  queue = channel.queue('bunny.tasks', durable: true)
  5.times { |number| queue.publish(number.to_s, persistent: true, headers: { 'number' => number }) }
  raise 'a message was not confirmed' unless channel.wait_for_confirms

  got = Queue.new
  consumer = queue.subscribe(manual_ack: true) do |delivery, properties, body|
    channel.ack(delivery.delivery_tag)
    got << [body, properties.headers['number']]
  end
  5.times { |number| raise 'another message' unless got.pop == [number.to_s, number] }
  consumer.cancel

  exchange = channel.topic('bunny.topic')
  mine = channel.queue('', exclusive: true).bind(exchange, routing_key: 'order.#')
  exchange.publish('yes', routing_key: 'order.new.today')
  exchange.publish('no', routing_key: 'invoice')
  channel.wait_for_confirms
  _, _, body = mine.pop
  raise "got #{body}" unless body == 'yes' && mine.message_count.zero?

  begin
    connection.create_channel.queue('nowhere', passive: true)
    raise 'a queue that does not exist was found'
  rescue Bunny::NotFound
    puts 'bunny'
  end
end
connection.close
