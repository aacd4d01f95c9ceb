import com.rabbitmq.client.Channel;
import com.rabbitmq.client.Connection;
import com.rabbitmq.client.ConnectionFactory;
import com.rabbitmq.client.MessageProperties;
import java.util.concurrent.CountDownLatch;

/** RabbitRate URL QUEUE COUNT SIZE WINDOW: prints the seconds that RabbitMQ's Java client takes to publish, then to consume. */
public class RabbitRate {
    public static void main(String[] arguments) throws Exception {
        ConnectionFactory factory = new ConnectionFactory();
        factory.setUri(arguments[0]);
        String queue = arguments[1];
        int count = Integer.parseInt(arguments[2]), window = Integer.parseInt(arguments[4]);
        byte[] payload = new byte[Integer.parseInt(arguments[3])];
        try (Connection connection = factory.newConnection()) {
            Channel channel = connection.createChannel();
            channel.confirmSelect();
            long started = System.nanoTime();
            for (int sent = 1; sent <= count; sent++) {
                channel.basicPublish("", queue, true, MessageProperties.MINIMAL_PERSISTENT_BASIC, payload);
                if (sent % window == 0 || sent == count) channel.waitForConfirmsOrDie();
            }
            long published = System.nanoTime();
            CountDownLatch remaining = new CountDownLatch(count);
            channel.basicQos(window);
            channel.basicConsume(queue, false, (consumer, delivery) -> {
                long tag = delivery.getEnvelope().getDeliveryTag();
                if (tag % (window / 4) == 0 || tag == count) channel.basicAck(tag, true);
                remaining.countDown();
            }, consumer -> {});
            remaining.await();
            System.out.println((published - started) / 1e9 + " " + (System.nanoTime() - published) / 1e9);
        }
    }
}
