import java.util.ArrayList;
import java.util.List;
import javax.jms.Connection;
import javax.jms.JMSException;
import javax.jms.Message;
import javax.jms.MessageConsumer;
import org.apache.activemq.ActiveMQConnectionFactory;

/** ClassicClient URL: the commands of JmsClient, on ActiveMQ Classic's own client. Classic has no count, so "drain" reads all there is. */
public class ClassicClient extends JmsClient {
    static final long QUIET_MS = 200;

    ClassicClient(String[] login) throws JMSException {
        super(login, connect(login[0]));
    }

    static Connection connect(String url) throws JMSException {
        Connection connection = new ActiveMQConnectionFactory(url).createConnection();
        connection.setClientID("rig");
        return connection;
    }

    public static void main(String[] login) throws Exception {
        serve(() -> new ClassicClient(login));
    }

    @Override
    Object run(String verb, boolean topic, String name, List<String> arguments) throws Exception {
        List<String> received = new ArrayList<>();
        switch (verb) {
            case "create" -> consumer(topic, name).close();
            case "send" -> send(topic, name, arguments.size(), index -> parse(arguments.get(index)));
            case "drain" -> {
                try (MessageConsumer consumer = consumer(topic, name)) {
                    for (Message message; (message = consumer.receive(QUIET_MS)) != null; ) received.add(format(message));
                    session.commit();
                }
            }
            default -> throw new IllegalArgumentException(verb);
        }
        return String.join(" ", received);
    }

    MessageConsumer consumer(boolean topic, String name) throws JMSException {
        return topic ? session.createDurableSubscriber(session.createTopic(name), name) : session.createConsumer(session.createQueue(name));
    }
}
