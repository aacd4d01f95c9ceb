import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.Base64;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.Callable;
import javax.jms.BytesMessage;
import javax.jms.Connection;
import javax.jms.ConnectionFactory;
import javax.jms.JMSException;
import javax.jms.Message;
import javax.jms.MessageConsumer;
import javax.jms.MessageProducer;
import javax.jms.Session;
import javax.jms.TextMessage;
import org.apache.activemq.artemis.api.core.QueueConfiguration;
import org.apache.activemq.artemis.api.core.RoutingType;
import org.apache.activemq.artemis.api.core.SimpleString;
import org.apache.activemq.artemis.api.core.client.ClientSession;
import org.apache.activemq.artemis.jms.client.ActiveMQConnectionFactory;
import org.apache.activemq.artemis.jms.client.ActiveMQSession;
import org.apache.qpid.jms.JmsConnectionFactory;

/**
 * JmsClient URL USER PASSWORD: a JMS application on Artemis's own client, driven through standard input.
 *
 * <p>A command is a line "VERB queue|topic NAME ARGUMENT...". Its answer is a line "ok RESULT..." or "error TEXT". A message is
 * "text|bytes,PAYLOAD,NAME,VALUE,...", with all but the first field in Base64.
 */
public class JmsClient {
    static final int TRANSACTION = 1000;
    static final long DEADLINE_MS = 120_000;

    final String[] login;
    final Connection connection;
    final Session session;

    JmsClient(String[] login) throws JMSException {
        this(login, factory(login[0]).createConnection(login[1], login[2]));
    }

    JmsClient(String[] login, Connection connection) throws JMSException {
        this.login = login;
        this.connection = connection;
        session = connection.createSession(true, Session.SESSION_TRANSACTED);
        connection.start();
    }

    static ConnectionFactory factory(String url) {
        return url.startsWith("amqp:") ? new JmsConnectionFactory(url) : new ActiveMQConnectionFactory(url);
    }

    public static void main(String[] login) throws Exception {
        serve(() -> new JmsClient(login));
    }

    static void serve(Callable<JmsClient> connect) throws Exception {
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, UTF_8));
        JmsClient client = null;
        for (String line; (line = input.readLine()) != null; ) {
            try {
                if (client == null) client = connect.call();
                List<String> words = List.of(line.split(" "));
                boolean topic = words.get(1).equals("topic");
                System.out.println("ok " + client.run(words.get(0), topic, words.get(2), words.subList(3, words.size())));
            } catch (Exception error) {
                System.out.println("error " + error.toString().replace('\n', ' '));
                if (client != null) client.connection.close();
                client = null;
            }
        }
        System.exit(0);
    }

    Object run(String verb, boolean topic, String name, List<String> arguments) throws Exception {
        ClientSession core = ((ActiveMQSession) session).getCoreSession();
        // A topic is read through a durable subscription of the same name.
        String queue = topic ? name + "::" + name : name;
        List<String> received = new ArrayList<>();
        long started = System.nanoTime();
        switch (verb) {
            case "create" -> core.createQueue(QueueConfiguration.of(name).setAddress(name).setAutoCreateAddress(true)
                    .setRoutingType(topic ? RoutingType.MULTICAST : RoutingType.ANYCAST));
            case "delete" -> core.deleteQueue(name);
            case "count" -> {
                return core.queueQuery(SimpleString.of(name)).getMessageCount();
            }
            case "send" -> send(topic, name, arguments.size(), index -> parse(arguments.get(index)));
            case "receive" -> {
                receive(queue, Integer.parseInt(arguments.get(0)), received);
                return String.join(" ", received);
            }
            case "time-send" -> {
                byte[] payload = new byte[Integer.parseInt(arguments.get(1))];
                send(topic, name, Integer.parseInt(arguments.get(0)), index -> bytes(payload));
            }
            case "time-receive" -> {
                JmsClient reader = new JmsClient(new String[] {arguments.get(1), login[1], login[2]});
                started = System.nanoTime();
                reader.receive(queue, Integer.parseInt(arguments.get(0)), null);
                reader.connection.close();
            }
            default -> throw new IllegalArgumentException(verb);
        }
        return (System.nanoTime() - started) / 1e9;
    }

    interface Messages {
        Message get(int index) throws JMSException;
    }

    void send(boolean topic, String name, int count, Messages messages) throws JMSException {
        try (MessageProducer producer = session.createProducer(topic ? session.createTopic(name) : session.createQueue(name))) {
            for (int index = 0; index < count; index++) {
                producer.send(messages.get(index));
                if ((index + 1) % TRANSACTION == 0) session.commit();
            }
            session.commit();
        }
    }

    void receive(String queue, int count, List<String> received) throws JMSException {
        try (MessageConsumer consumer = session.createConsumer(session.createQueue(queue))) {
            for (int index = 0; index < count; index++) {
                Message message = consumer.receive(DEADLINE_MS);
                if (message == null) throw new JMSException("received only " + index + " of " + count + " messages");
                if (received != null) received.add(format(message));
                if ((index + 1) % TRANSACTION == 0) session.commit();
            }
            session.commit();
        }
    }

    Message bytes(byte[] payload) throws JMSException {
        BytesMessage message = session.createBytesMessage();
        message.writeBytes(payload);
        return message;
    }

    Message parse(String encoded) throws JMSException {
        String[] fields = encoded.split(",", -1);
        Message message = fields[0].equals("text")
                ? session.createTextMessage(decode(fields[1]))
                : bytes(Base64.getDecoder().decode(fields[1]));
        for (int index = 2; index < fields.length; index += 2) {
            String name = decode(fields[index]), value = decode(fields[index + 1]);
            switch (name) {
                case "JMSCorrelationID" -> message.setJMSCorrelationID(value);
                case "Number" -> message.setLongProperty(name, Long.parseLong(value));
                default -> message.setStringProperty(name, value);
            }
        }
        return message;
    }

    static String format(Message message) throws JMSException {
        List<String> fields = new ArrayList<>();
        fields.add(message instanceof TextMessage ? "text" : "bytes");
        fields.add(encode(message instanceof TextMessage text ? text.getText() : body((BytesMessage) message)));
        for (Object name : Collections.list((java.util.Enumeration<?>) message.getPropertyNames())) {
            fields.addAll(List.of(encode(name), encode(message.getObjectProperty((String) name))));
        }
        fields.addAll(List.of(encode("JMSCorrelationID"), encode(message.getJMSCorrelationID())));
        return String.join(",", fields);
    }

    static byte[] body(BytesMessage message) throws JMSException {
        byte[] body = new byte[(int) message.getBodyLength()];
        message.readBytes(body);
        return body;
    }

    static String decode(String field) {
        return new String(Base64.getDecoder().decode(field), UTF_8);
    }

    static String encode(Object value) {
        if (value == null) return "";
        return Base64.getEncoder().encodeToString(value instanceof byte[] bytes ? bytes : value.toString().getBytes(UTF_8));
    }
}
