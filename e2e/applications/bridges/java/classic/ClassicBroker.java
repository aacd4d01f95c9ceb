import org.apache.activemq.broker.BrokerService;

/** ClassicBroker DIRECTORY URL...: a persistent ActiveMQ Classic broker that listens on each URL. */
public class ClassicBroker {
    public static void main(String[] arguments) throws Exception {
        BrokerService broker = new BrokerService();
        broker.setDataDirectory(arguments[0]);
        broker.setUseJmx(false);
        for (int index = 1; index < arguments.length; index++) broker.addConnector(arguments[index]);
        broker.start();
        broker.waitUntilStopped();
    }
}
